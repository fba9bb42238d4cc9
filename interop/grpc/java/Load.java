import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageId;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/**
 * The load of make bench-grpc: {@code java Load TOPIC MILLISECONDS}.
 *
 * <p>The input line {@code send ENDPOINTS} sends for that long. {@code receive ENDPOINTS} receives and
 * acknowledges what was sent. Both print the number of messages. Any failure ends the program.
 */
public class Load {
    private static final int IN_FLIGHT = 128;
    private static final Duration PATIENCE = Duration.ofSeconds(30);

    private final Semaphore slots = new Semaphore(IN_FLIGHT);
    private final Set<MessageId> unread = ConcurrentHashMap.newKeySet();
    private final Producer producer;
    private final SimpleConsumer consumer;
    private final Message message;

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> fail(e));
        var counts = System.out;
        System.setOut(System.err);
        Map<String, Load> loads = new HashMap<>();
        for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
            String op = in.next();
            String endpoints = in.next();
            if (!loads.containsKey(endpoints)) {
                loads.put(endpoints, new Load(endpoints, args[0]));
            }
            Load load = loads.get(endpoints);
            counts.println(op.equals("send") ? load.send(Duration.ofMillis(Long.parseLong(args[1]))) : load.receive());
        }
        System.exit(0);
    }

    private Load(String endpoints, String topic) throws ClientException {
        var provider = ClientServiceProvider.loadService();
        var config = ClientConfiguration.newBuilder().setEndpoints(endpoints).enableSsl(false).setRequestTimeout(PATIENCE).build();
        producer = provider.newProducerBuilder().setClientConfiguration(config).setTopics(topic).build();
        consumer = provider.newSimpleConsumerBuilder().setClientConfiguration(config).setConsumerGroup("bench")
                .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setAwaitDuration(Duration.ofSeconds(5)).build();
        message = provider.newMessageBuilder().setTopic(topic).setBody(new byte[1024]).build();
    }

    private int send(Duration window) throws InterruptedException {
        for (long start = System.nanoTime(); System.nanoTime() - start < window.toNanos(); ) {
            track(producer.sendAsync(message).thenAccept(receipt -> unread.add(receipt.getMessageId())));
        }
        drain();
        return unread.size();
    }

    private int receive() throws ClientException, InterruptedException {
        int count = unread.size();
        for (long last = System.nanoTime(); !unread.isEmpty(); ) {
            if (System.nanoTime() - last > PATIENCE.toNanos()) {
                throw new IllegalStateException(unread.size() + " messages did not arrive");
            }
            for (MessageView view : consumer.receive(32, PATIENCE)) {
                if (!unread.remove(view.getMessageId())) {
                    throw new IllegalStateException(view.getMessageId() + " arrived twice");
                }
                track(consumer.ackAsync(view));
                last = System.nanoTime();
            }
        }
        drain();
        return count;
    }

    private void track(CompletableFuture<Void> call) throws InterruptedException {
        slots.acquire();
        call.whenComplete((result, e) -> {
            if (e != null) {
                fail(e);
            }
            slots.release();
        });
    }

    private void drain() throws InterruptedException {
        slots.acquire(IN_FLIGHT);
        slots.release(IN_FLIGHT);
    }

    private static void fail(Throwable e) {
        e.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
