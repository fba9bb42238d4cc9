import java.nio.charset.StandardCharsets;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;

/**
 * Sends the numbers below N as Spring's syncSendOrderly does: {@code java Pay NAMESRV TOPIC N}.
 *
 * <p>The key {@code key-NUMBER} chooses the queue, and is not stored.
 */
public class Pay {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer p = new DefaultMQProducer("java_pay");
        p.setNamesrvAddr(args[0]);
        p.setMqClientApiTimeout(20_000); // shared machines may be slow
        p.setSendMsgTimeout(20_000);
        p.start();
        try {
            for (int i = 0; i < Integer.parseInt(args[2]); i++) {
                Message m = new Message(args[1], Integer.toString(i).getBytes(StandardCharsets.UTF_8));
                p.send(m, new SelectMessageQueueByHash(), "key-" + i);
            }
        } finally {
            p.shutdown();
        }
        System.exit(0);
    }
}
