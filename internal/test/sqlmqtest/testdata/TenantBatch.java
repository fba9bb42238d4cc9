import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/** Sends one batch of messages that differ only in a property: {@code java TenantBatch NAMESRV TOPIC TENANT...}. */
public class TenantBatch {
    public static void main(String[] args) throws Exception {
        List<Message> batch = new ArrayList<>();
        for (int i = 2; i < args.length; i++) {
            Message m = new Message(args[1], "close the month".getBytes(StandardCharsets.UTF_8));
            m.putUserProperty("tenant", args[i]);
            batch.add(m);
        }
        DefaultMQProducer p = new DefaultMQProducer("java_batch");
        p.setNamesrvAddr(args[0]);
        p.setMqClientApiTimeout(20_000); // shared machines may be slow
        p.setSendMsgTimeout(20_000);
        p.start();
        try {
            p.send(batch);
        } finally {
            p.shutdown();
        }
        System.exit(0);
    }
}
