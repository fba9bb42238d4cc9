import java.nio.charset.StandardCharsets;
import java.util.concurrent.Callable;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * An application for tools to look at. Topic Orders has one queue. Group checkout has sent three
 * messages with traces, and group billing has consumed them. The last is a dead letter. Both stay
 * connected. The name server is that of the property rocketmq.namesrv.addr.
 */
public class Shop {
    public final DefaultMQAdminExt admin = new DefaultMQAdminExt(60_000);
    public final SendResult first;
    public final String consumerId;

    public Shop(String broker) throws Exception {
        admin.setInstanceName("shop");
        admin.start();
        admin.createAndUpdateTopicConfig(broker, new TopicConfig("Orders", 1, 1, 6));
        await("the route", () -> admin.examineTopicRouteInfo("Orders") != null);

        DefaultMQProducer producer = new DefaultMQProducer("checkout", true, null);
        producer.setSendMsgTimeout(60_000);
        producer.setHeartbeatBrokerInterval(500);
        producer.start();
        first = producer.send(order(0));
        producer.send(order(1));
        producer.send(order(2));
        DefaultMQPushConsumer consumer = consume();
        consumerId = consumer.buildMQClientId();

        await("the offset", () -> {
            consumer.getDefaultMQPushConsumerImpl().persistConsumerOffset(); // otherwise after 10 s
            return admin.examineConsumeStats("billing", "Orders").computeTotalDiff() == 0;
        });
        await("the dead letter", () -> admin.queryMessage("%DLQ%billing", "key2", 1, 0, Long.MAX_VALUE) != null);
        await("the trace", () -> admin.queryMessage("RMQ_SYS_TRACE_TOPIC", first.getMsgId(), 1, 0, Long.MAX_VALUE) != null);
        await("the producer", () -> admin.examineProducerConnectionInfo("checkout", "Orders") != null);
    }

    private static Message order(int i) {
        return new Message("Orders", "paid", "key" + i, ("order" + i).getBytes(StandardCharsets.UTF_8));
    }

    private static DefaultMQPushConsumer consume() throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("billing");
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setMaxReconsumeTimes(0);
        consumer.subscribe("Orders", "paid");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
            "key2".equals(messages.get(0).getKeys()) ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
        consumer.start();
        return consumer;
    }

    /** Waits until a condition holds. An exception means that it does not hold yet. */
    public static void await(String what, Callable<Boolean> condition) throws Exception {
        Exception last = null;
        for (long end = System.currentTimeMillis() + 90_000; System.currentTimeMillis() < end; Thread.sleep(100)) {
            try {
                if (condition.call()) {
                    return;
                }
            } catch (Exception e) {
                last = e;
            }
        }
        throw new IllegalStateException("gave up waiting for " + what, last);
    }

    /** Makes an exception in this thread end the program, which the threads of clients prevent. */
    public static void exitOnException() {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
    }
}
