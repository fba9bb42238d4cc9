import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * The Java client's load for {@code make bench-network}, with default options. The JVM stays warm
 * because it runs one job for each line of its input:
 *
 * <pre>OP NAMESRV TOPIC GROUP TAG WORKERS INFLIGHT BODY COUNT WARMUP_MS WINDOW_MS KEYS HANDLING_MS</pre>
 *
 * <p>bench/workload.go describes the fields. It prints {@code mark MESSAGES NANOS} at both ends of
 * the window, and then {@code done TOTAL} or {@code failed REASON}.
 */
public class Load {
    private final String op, namesrv, topic, group, tag;
    private final int workers, inflight, size, backlog, warmup, window, keys, handling;

    private final AtomicLong count = new AtomicLong(); // acknowledged or handled
    private final AtomicReference<Throwable> failure = new AtomicReference<>();
    private volatile boolean stopped;

    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            try {
                System.out.println("done " + new Load(new Scanner(line)).run());
            } catch (Throwable e) {
                System.out.println("failed " + e.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private Load(Scanner job) {
        op = job.next();
        namesrv = job.next();
        topic = job.next();
        group = job.next();
        tag = job.next();
        workers = job.nextInt();
        inflight = job.nextInt();
        size = job.nextInt();
        backlog = job.nextInt();
        warmup = job.nextInt();
        window = job.nextInt();
        keys = job.nextInt();
        handling = job.nextInt();
    }

    private long run() throws Throwable {
        switch (op) {
            case "backlog" -> consume();
            case "send", "async" -> produce(new DefaultMQProducer(group));
            case "txn" -> produce(committer());
            default -> throw new IllegalArgumentException("unknown op " + op);
        }
        if (failure.get() != null) {
            throw failure.get();
        }
        return count.get();
    }

    private void mark() {
        System.out.println("mark " + count.get() + " " + System.nanoTime());
    }

    private void fail(Throwable e) {
        failure.compareAndSet(null, e);
        stopped = true;
    }

    private TransactionMQProducer committer() {
        TransactionMQProducer p = new TransactionMQProducer(group);
        p.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message m, Object arg) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt m) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        return p;
    }

    private void produce(DefaultMQProducer p) throws Exception {
        byte[] body = new byte[size];
        for (int i = 0; i < size; i++) {
            body[i] = (byte) ('a' + i % 26);
        }
        Semaphore room = new Semaphore(inflight);
        p.setNamesrvAddr(namesrv);
        p.start();
        try {
            send(p, body); // finds the route and connects
            List<Thread> threads = new ArrayList<>();
            for (int i = 0; i < workers; i++) {
                threads.add(new Thread(() -> work(p, body, room)));
            }
            threads.forEach(Thread::start);
            Thread.sleep(warmup);
            mark();
            Thread.sleep(window);
            mark();
            stopped = true;
            for (Thread t : threads) {
                t.join();
            }
            if (!room.tryAcquire(inflight, 20, TimeUnit.SECONDS)) {
                throw new IllegalStateException("callbacks are missing after 20 s");
            }
        } finally {
            stopped = true;
            p.shutdown();
        }
    }

    private void work(DefaultMQProducer p, byte[] body, Semaphore room) {
        SendCallback done = new SendCallback() {
            @Override
            public void onSuccess(SendResult r) {
                acknowledged(r);
                room.release();
            }

            @Override
            public void onException(Throwable e) {
                fail(e);
                room.release();
            }
        };
        boolean async = op.equals("async");
        while (!stopped) {
            try {
                if (async) {
                    room.acquireUninterruptibly();
                    p.send(new Message(topic, body), done);
                } else {
                    send(p, body);
                }
            } catch (Exception e) {
                done.onException(e);
            }
        }
    }

    private void send(DefaultMQProducer p, byte[] body) throws Exception {
        Message m = new Message(topic, body);
        acknowledged(p instanceof TransactionMQProducer ? p.sendMessageInTransaction(m, null) : p.send(m));
    }

    private void acknowledged(SendResult r) {
        if (r.getSendStatus() == SendStatus.SEND_OK) {
            count.incrementAndGet();
        } else {
            fail(new IllegalStateException("send status " + r.getSendStatus()));
        }
    }

    /** Returns a listener that checks the order of each key, and works on each message. */
    private MessageListenerOrderly inOrder(Consumer<List<MessageExt>> tally) {
        AtomicIntegerArray done = new AtomicIntegerArray(keys);
        return (msgs, context) -> {
            for (MessageExt m : msgs) {
                int serial = (int) ByteBuffer.wrap(m.getBody()).getLong();
                if (done.get(serial % keys) != serial / keys) {
                    fail(new IllegalStateException("a message came out of the order of its key"));
                }
                try {
                    Thread.sleep(handling);
                } catch (InterruptedException e) { // by the shutdown
                    Thread.currentThread().interrupt();
                }
                done.set(serial % keys, serial / keys + 1);
            }
            tally.accept(msgs);
            return ConsumeOrderlyStatus.SUCCESS;
        };
    }

    /** Reads numbered messages until the window is over or the backlog ends. */
    private void consume() throws Exception {
        AtomicIntegerArray seen = new AtomicIntegerArray(backlog);
        CountDownLatch begun = new CountDownLatch(1), complete = new CountDownLatch(1);
        DefaultMQPushConsumer c = new DefaultMQPushConsumer(group);
        c.setNamesrvAddr(namesrv);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.setConsumeThreadMin(workers);
        c.setConsumeThreadMax(workers);
        c.subscribe(topic, tag);
        Consumer<List<MessageExt>> tally = msgs -> {
            for (MessageExt m : msgs) {
                long serial = m.getBody().length == size ? ByteBuffer.wrap(m.getBody()).getLong() : -1;
                if (serial < 0 || serial >= backlog || seen.getAndSet((int) serial, 1) != 0) {
                    fail(new IllegalStateException("a message came twice, or should not have come"));
                } else if (count.incrementAndGet() == backlog) {
                    complete.countDown();
                }
            }
            begun.countDown();
        };
        if (keys > 0) {
            c.registerMessageListener(inOrder(tally));
        } else {
            c.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
                tally.accept(msgs);
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        c.start();
        try {
            if (!begun.await(30, TimeUnit.SECONDS)) {
                throw new IllegalStateException("no message in 30 s");
            }
            if (complete.await(warmup, TimeUnit.MILLISECONDS)) {
                throw new IllegalStateException("the backlog ended during the warm-up; raise -preload");
            }
            mark();
            complete.await(window, TimeUnit.MILLISECONDS);
            mark();
        } finally {
            c.shutdown();
        }
    }
}
