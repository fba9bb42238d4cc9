<?xml version="1.0" encoding="UTF-8"?>
<!-- A 4.9 server or tool does not start without this file: warnings to one log under the run's own home. -->
<configuration>
  <appender name="log" class="ch.qos.logback.core.FileAppender">
    <file>${user.home}/logs/rocketmq.log</file>
    <encoder><pattern>%d{HH:mm:ss.SSS} %-5level [%thread] %logger{20}: %msg%n</pattern></encoder>
  </appender>
  <root level="WARN">
    <appender-ref ref="log"/>
  </root>
</configuration>
