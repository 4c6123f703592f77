// Debezium's embedded engine: copies the table `item` and follows it, up to the id in the argument.

import com.fasterxml.jackson.databind.ObjectMapper;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.File;
import java.util.Properties;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

public class Consumer {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.put("name", "items");
        settings.put("topic.prefix", "items");
        settings.put("connector.class", "io.debezium.connector.postgresql.PostgresConnector");
        settings.put("plugin.name", "pgoutput");
        settings.put("offset.storage.file.filename", System.getenv("OFFSETS"));
        settings.put("offset.flush.interval.ms", "0");
        settings.put("database.hostname", System.getenv("PGHOST"));
        settings.put("database.port", System.getenv("PGPORT"));
        settings.put("database.user", System.getenv("PGUSER"));
        settings.put("database.dbname", System.getenv("PGDATABASE"));

        if (new File(System.getenv("OFFSETS")).exists()) System.out.println("ready");
        var events = new LinkedBlockingQueue<String>();
        var builder = DebeziumEngine.create(Json.class).using(settings).notifying(event -> events.add(event.value()));
        try (var engine = builder.build()) {
            new Thread(engine).start();
            for (var id = ""; !id.equals(arguments[0]); ) {
                var event = new ObjectMapper().readTree(events.poll(120, TimeUnit.SECONDS));
                System.out.println(id = event.at("/payload/after/id").asText());
                if (event.at("/payload/source/snapshot").asText().equals("last")) System.out.println("ready");
            }
        }
        System.exit(0);
    }
}
