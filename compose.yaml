# A broker for development; see docs/reference/INSTALL.md. It asks for no password, so only this machine
# reaches its ports.
name: rmq

services:
  broker:
    image: ${RMQ_IMAGE:-rmqbroker} # by default that of "make image"
    # The image's own flags are for tests: they shorten retries, and override brokerIP1.
    entrypoint: [/rmqbroker, -c=/broker.conf, -store=/data, -namesrv-listen=0.0.0.0:9876, "-grpc=:8081"]
    command: [-topic, "orders:4"]
    ports:
      - 127.0.0.1:9876:9876 # name server
      - 127.0.0.1:10911:10911 # broker; routes contain this port, so both numbers must be the same
      - 127.0.0.1:8081:8081 # gRPC
    configs:
      - source: broker
        target: /broker.conf
    volumes:
      - data:/data
    stop_grace_period: 35s # a clean shutdown may take 30 s

configs:
  broker:
    # brokerIP1 is the address in routes. For clients in other services, set RMQ_HOST=broker.
    # The default of brokerName is the host name, which changes with each container.
    content: |
      brokerName=broker-a
      brokerIP1=${RMQ_HOST:-127.0.0.1}

volumes:
  data:
