import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Members of several groups in one process, for rmq doctor to look at: {@code java Work NAMESRV
 * MEMBER...}. A MEMBER is {@code group=G,topic=T,how=H,threads=N,batch=N,tag=T}, with H as for
 * {@link Consume}. It prints {@code ready} when all have started.
 *
 * <p>A call takes as many ms as the property {@code work} of its first message says. It fails until
 * that message has failed {@code fail} times, and never returns if a message has {@code hang}.
 */
public class Work {
    public static void main(String[] args) throws Exception {
        // On a busy machine a member would otherwise be offline after each timeout, until its next heartbeat.
        System.setProperty("com.rocketmq.remoting.client.closeSocketIfTimeout", "false");
        for (int i = 1; i < args.length; i++) {
            Map<String, String> member = new HashMap<>();
            for (String setting : args[i].split(",")) {
                member.put(setting.split("=")[0], setting.split("=")[1]);
            }
            start(args[0], member);
        }
        System.out.println("ready");
    }

    private static void start(String namesrv, Map<String, String> member) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(member.get("group"));
        consumer.setNamesrvAddr(namesrv);
        consumer.setInstanceName("work" + ProcessHandle.current().pid()); // one client for all
        consumer.setHeartbeatBrokerInterval(5_000);
        consumer.setVipChannelEnabled(false);
        consumer.setMqClientApiTimeout(20_000); // shared machines may be slow
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setConsumeThreadMin(Integer.parseInt(member.get("threads")));
        consumer.setConsumeMessageBatchMaxSize(Integer.parseInt(member.get("batch")));
        consumer.subscribe(member.get("topic"), member.get("tag"));
        if (member.get("how").equals("pop")) { // not known to 4.9
            consumer.getClass().getMethod("setClientRebalance", boolean.class).invoke(consumer, false);
        }
        if (member.get("how").equals("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (msgs, context) ->
                handle(msgs) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (msgs, context) ->
                handle(msgs) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        consumer.start();
    }

    private static boolean handle(List<MessageExt> msgs) {
        try {
            if (msgs.stream().anyMatch(m -> number(m, "hang") > 0)) {
                waitForPayment();
            }
            Thread.sleep(number(msgs.get(0), "work"));
        } catch (InterruptedException e) {
            return false;
        }
        return msgs.get(0).getReconsumeTimes() >= number(msgs.get(0), "fail");
    }

    private static void waitForPayment() throws InterruptedException {
        new CountDownLatch(1).await();
    }

    private static int number(MessageExt m, String property) {
        String v = m.getProperty(property);
        return v == null ? 0 : Integer.parseInt(v);
    }
}
