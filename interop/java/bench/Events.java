import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** The Java application of bench/events, whose application.go describes the lines. Arguments: ROLE ADDRESS TOPIC,... ORDERED. */
public class Events {
    public static void main(String[] args) throws Exception {
        boolean ordered = Boolean.parseBoolean(args[3]);
        if (args[0].equals("producer")) {
            produce(args[1], args[2].split(","), ordered);
        } else {
            consume(args[1], args[2].split(","), ordered);
        }
    }

    static void produce(String address, String[] topics, boolean ordered) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(topics[0]);
        producer.setNamesrvAddr(address);
        producer.start();
        System.out.println("ready");
        ExecutorService senders = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(body -> senders.execute(() -> {
            int number = Integer.parseInt(body.split(" ")[1]);
            Message message = new Message(topics[number % topics.length], body.getBytes());
            try {
                if (ordered) {
                    producer.send(message, new SelectMessageQueueByHash(), body.split(" ")[0]);
                } else {
                    producer.send(message);
                }
                System.out.println("sent " + body);
            } catch (Exception e) {
                System.out.println("failed " + body);
            }
        }));
        System.exit(0);
    }

    static void consume(String address, String[] topics, boolean ordered) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topics[0]);
        consumer.setNamesrvAddr(address);
        for (String topic : topics) {
            consumer.subscribe(topic, "*");
        }
        if (ordered) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) ->
                handle(messages) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                handle(messages) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        consumer.start();
        Runtime.getRuntime().addShutdownHook(new Thread(consumer::shutdown));
        System.out.println("ready");
    }

    static boolean handle(List<MessageExt> messages) {
        for (MessageExt message : messages) {
            String body = new String(message.getBody());
            if (System.currentTimeMillis() < Long.parseLong(body.split(" ")[3])) {
                return false;
            }
            System.out.println("begin " + body + " " + message.getBrokerName() + "/" + message.getQueueId());
            try {
                Thread.sleep(Long.parseLong(body.split(" ")[2]));
            } catch (InterruptedException e) {
                return false;
            }
            System.out.println("end " + body);
        }
        return true;
    }
}
