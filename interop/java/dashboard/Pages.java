import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;
import org.apache.rocketmq.tools.command.stats.StatsAllSubCommand;

/**
 * Makes the calls that the pages of the RocketMQ dashboard make, beside a Shop, and checks what the
 * pages would show: {@code java Pages.java BROKER}. The dashboard itself is not on Maven Central.
 */
@SuppressWarnings("deprecation") // the dashboard browses with a pull consumer
public class Pages {
    private static final long TIMEOUT = 60_000;
    private static final MessageQueue QUEUE = new MessageQueue("Orders", "interop-a", 0);

    private static String broker;
    private static Shop shop;
    private static DefaultMQAdminExt admin;
    private static int checks;

    public static void main(String[] args) throws Exception {
        Shop.exitOnException();
        broker = args[0];
        shop = new Shop(broker);
        admin = shop.admin;
        cluster();
        topics();
        clients();
        messages();
        groups();
        otherCalls();
        charts();
        System.out.println("checks passed " + checks);
        Runtime.getRuntime().halt(0);
    }

    private static void expect(Object want, Object got) {
        if (!Objects.equals(want, got)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
        checks++;
    }

    private static void cluster() throws Exception {
        expect(Map.of(0L, broker), admin.examineBrokerClusterInfo().getBrokerAddrTable().get("interop-a").getBrokerAddrs());
        expect("ASYNC_MASTER", admin.getBrokerConfig(broker).get("brokerRole"));
        var runtime = admin.fetchBrokerRuntimeStats(broker).getTable();
        for (String rate : List.of("putTps", "getTransferredTps", "getTotalTps")) {
            expect(true, Double.parseDouble(runtime.get(rate).split(" ")[0]) >= 0);
        }
        for (String total : List.of("msgPutTotal", "msgGetTotal")) {
            expect("0", runtime.get(total + "YesterdayMorning"));
            expect(true, Long.parseLong(runtime.get(total + "TodayNow")) >= 3);
        }
    }

    private static void charts() throws Exception {
        expect(3L, StatsAllSubCommand.compute24HourSum(admin.viewBrokerStatsData(broker, "TOPIC_PUT_NUMS", "Orders")));
        expect(3L, StatsAllSubCommand.compute24HourSum(admin.viewBrokerStatsData(broker, "GROUP_GET_NUMS", "Orders@billing")));
    }

    private static void topics() throws Exception {
        expect(3L, admin.examineTopicStats("Orders").getOffsetTable().get(QUEUE).getMaxOffset());
        expect(Set.of("billing"), admin.queryTopicConsumeByWho("Orders").getGroupList());

        TopicConfig config = new TopicConfig("Typed", 2, 2, 6);
        config.setAttributes(Map.of("+message.type", "FIFO"));
        admin.createAndUpdateTopicConfig(broker, config);
        Shop.await("the new topic", () -> admin.fetchAllTopicList().getTopicList().contains("Typed"));
        expect(2, admin.examineTopicRouteInfo("Typed").getQueueDatas().get(0).getReadQueueNums());
        expect("FIFO", admin.examineTopicConfig(broker, "Typed").getTopicMessageType().name());
        expect("FIFO", admin.getAllTopicConfig(broker, TIMEOUT).getTopicConfigTable().get("Typed").getTopicMessageType().name());
        admin.deleteTopicInBroker(Set.of(broker), "Typed");
        admin.deleteTopicInNameServer(Set.of(admin.getNamesrvAddr()), "Typed");
        expect(false, admin.fetchAllTopicList().getTopicList().contains("Typed"));
    }

    private static void clients() throws Exception {
        expect(1, admin.examineProducerConnectionInfo("checkout", "Orders").getConnectionSet().size());
        expect(shop.consumerId, admin.examineConsumerConnectionInfo("billing").getConnectionSet().iterator().next().getClientId());
        expect(3L, admin.getConsumerRunningInfo("billing", shop.consumerId, false).getMqTable().get(QUEUE).getCommitOffset());
        expect(3L, admin.examineConsumeStats("billing").getOffsetTable().get(QUEUE).getConsumerOffset());
    }

    private static void messages() throws Exception {
        String id = shop.first.getMsgId();
        MessageExt first = admin.viewMessage("Orders", shop.first.getOffsetMsgId());
        expect(id, first.getMsgId());
        expect(id, admin.queryMessage("Orders", "key0", 64, 0, Long.MAX_VALUE).getMessageList().get(0).getMsgId());
        expect("CONSUMED", admin.messageTrackDetail(first).get(0).getTrackType().name());
        expect("CR_SUCCESS", admin.consumeMessageDirectly("billing", shop.consumerId, "Orders", shop.first.getOffsetMsgId()).getConsumeResult().name());
        byte[] trace = admin.queryMessage("RMQ_SYS_TRACE_TOPIC", id, 64, 0, Long.MAX_VALUE).getMessageList().get(0).getBody();
        expect(true, new String(trace).contains("checkout"));

        DefaultMQPullConsumer reader = new DefaultMQPullConsumer("TOOLS_CONSUMER");
        reader.start();
        expect(List.of("key0", "key1", "key2"), browse(reader, "Orders"));
        expect(List.of("key2"), browse(reader, "%DLQ%billing"));
    }

    private static List<String> browse(DefaultMQPullConsumer reader, String topic) throws Exception {
        MessageQueue queue = reader.fetchSubscribeMessageQueues(topic).iterator().next();
        return reader.pull(queue, "*", reader.searchOffset(queue, 1), 32).getMsgFoundList().stream().map(MessageExt::getKeys).toList();
    }

    private static void groups() throws Exception {
        SubscriptionGroupConfig config = new SubscriptionGroupConfig();
        config.setGroupName("audit");
        config.setRetryMaxTimes(5);
        admin.createAndUpdateSubscriptionGroupConfig(broker, config);
        expect(config, admin.examineSubscriptionGroupConfig(broker, "audit"));
        expect(Map.of(QUEUE, 3L), admin.resetOffsetByTimestamp("Orders", "audit", -1, true));
        expect(Map.of(QUEUE, 0L), admin.resetOffsetByTimestamp("Orders", "audit", 1, true));
        admin.deleteSubscriptionGroup(broker, "audit", true);
        expect(false, admin.getAllSubscriptionGroup(broker, TIMEOUT).getSubscriptionGroupTable().containsKey("audit"));
    }

    /** Calls of the same interface that neither the dashboard nor mqadmin makes. */
    private static void otherCalls() throws Exception {
        var span = admin.queryConsumeTimeSpan("Orders", "billing").get(0);
        expect(QUEUE, span.getMessageQueue());
        expect(admin.earliestMsgStoreTime(QUEUE), span.getMinTimeStamp());
        expect(span.getMaxTimeStamp(), span.getConsumeTimeStamp());
        expect(true, admin.queryTopicsByConsumer("billing").getTopicList().contains("Orders"));
        expect("paid", admin.querySubscription("billing", "Orders").getSubString());
        admin.cloneGroupOffset("billing", "copy", "Orders", false);
        expect(3L, admin.examineConsumeStats(broker, "copy", "Orders", TIMEOUT).getOffsetTable().get(QUEUE).getConsumerOffset());
        expect(false, admin.updateAndGetGroupReadForbidden(broker, "copy", "Orders", false).getReadable());
        expect(true, admin.updateAndGetGroupReadForbidden(broker, "billing", "Orders", null).getReadable());
    }
}
