import com.fasterxml.jackson.databind.ObjectMapper;
import io.cloudevents.jackson.JsonFormat;
import io.cloudevents.rocketmq.RocketMqMessageFactory;
import java.io.File;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.TreeMap;

/**
 * Checks that the Java binding reads the messages in go.json, and writes its own messages for the
 * same events to java.json. Run "go test -run Java -update", then "java -cp ... Golden.java" here.
 *
 * The class path needs the rocketmq module of cloudevents/sdk-java, built from source (ecde1d4a),
 * cloudevents-json-jackson 4.0.1 and rocketmq-client-java 5.2.0.
 */
public class Golden {
    public static class Sample {
        public String mode, event, body;
        public Map<String, String> properties;
    }

    public static void main(String[] args) throws Exception {
        var json = new ObjectMapper();
        var format = new JsonFormat();
        var utf8 = StandardCharsets.UTF_8;
        var samples = json.readValue(new File("go.json"), Sample[].class);
        for (var s : samples) {
            var want = format.deserialize(s.event.getBytes(utf8));
            var got = RocketMqMessageFactory
                .createReader(s.properties.get("CE_contenttype"), s.properties, s.body.getBytes(utf8)).toEvent();
            if (!json.readTree(format.serialize(want)).equals(json.readTree(format.serialize(got)))) {
                throw new AssertionError(s.mode + ": got " + got + ", want " + want);
            }
            var writer = RocketMqMessageFactory.createWriter("T");
            var m = s.mode.equals("binary") ? writer.writeBinary(want) : writer.writeStructured(want, format);
            s.properties = new TreeMap<>(m.getProperties());
            s.body = utf8.decode(m.getBody()).toString();
        }
        json.writerWithDefaultPrettyPrinter()
            .with(com.fasterxml.jackson.core.json.JsonWriteFeature.ESCAPE_NON_ASCII)
            .writeValue(new File("java.json"), samples);
        System.out.println(samples.length + " messages read and written");
    }
}
