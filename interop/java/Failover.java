import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/**
 * Sends messages until a file exists: {@code java Failover NAMESRV TOPIC FILE}.
 *
 * <p>For each message it prints a line {@code sent} with a {@link Record}, or {@code failed} with the
 * exception.
 */
public class Failover {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer p = new DefaultMQProducer("failover");
        p.setNamesrvAddr(args[0]);
        p.setPollNameServerInterval(1000);
        p.start();
        for (int i = 0; !Files.exists(Path.of(args[2])); i++) {
            String key = "failover-" + i;
            Message m = new Message(args[1], "tag", key, key.repeat(50).getBytes(StandardCharsets.UTF_8));
            try {
                System.out.println("sent " + Record.sent("failover", m, p.send(m)).line());
            } catch (Exception e) {
                System.out.println("failed " + e);
            }
            Thread.sleep(20);
        }
        System.exit(0);
    }
}
