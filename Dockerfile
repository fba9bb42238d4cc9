# A broker for tests; see docs/broker/CONTAINER.md. "make image" prepares the context and builds this.
FROM scratch
COPY rmqbroker /rmqbroker
COPY licenses /licenses
COPY --chown=65532:65532 data /data
USER 65532:65532

# gRPC, name server, broker
EXPOSE 8081 9876 10911
HEALTHCHECK --interval=2s --timeout=5s --start-period=30s CMD ["/rmqbroker", "health", "127.0.0.1:8081"]

# Arguments of the container add flags, or override these.
ENTRYPOINT ["/rmqbroker", "-store=/data", "-namesrv-listen=0.0.0.0:9876", "-listen=0.0.0.0:10911", \
    "-grpc=:8081", "-grpc-retry=10ms", "-grpc-poll=1s"]
