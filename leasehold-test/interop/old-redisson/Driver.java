import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.util.HashMap;
import java.util.Map;
// RedissonClient moved from the first package to the second.
import org.redisson.*;
import org.redisson.api.*;

/** A single-threaded driver that compiles against Redisson 2.2 and 3.x. See ../README.md. */
public final class Driver {
    private final Map<Integer, RedissonClient> clients = new HashMap<>();

    private Driver() {}

    public static void main(String[] args) {
        Driver driver = new Driver();
        new BufferedReader(new InputStreamReader(System.in, UTF_8))
                .lines()
                .map(line -> driver.reply(JsonParser.parseString(line).getAsJsonObject()))
                .forEach(System.out::println);
        Runtime.getRuntime().halt(0);
    }

    private JsonObject reply(JsonObject request) {
        JsonObject reply = new JsonObject();
        reply.add("id", request.get("id"));
        reply.addProperty("began", System.nanoTime());
        try {
            reply.addProperty("value", execute(request));
        } catch (Exception error) {
            reply.addProperty("error", error.toString());
        }
        reply.addProperty("ended", System.nanoTime());
        return reply;
    }

    private boolean execute(JsonObject request) throws Exception {
        int id = request.get("client").getAsInt();
        String action = request.get("do").getAsString();
        if (action.equals("connect")) {
            clients.put(id, connect(URI.create(request.get("url").getAsString())));
            return true;
        }
        RedissonClient client = clients.get(id);
        String name = request.get("name").getAsString();
        var lock = switch (request.get("kind").getAsString()) {
            case "mutex" -> client.getLock(name);
            case "read" -> client.getReadWriteLock(name).readLock();
            case "write" -> client.getReadWriteLock(name).writeLock();
            default -> throw new UnsupportedOperationException(request.toString());
        };
        return switch (action) {
            case "lock" -> {
                // A lease of -1 selects the watchdog.
                long lease = request.has("lease") ? request.get("lease").getAsLong() : -1;
                yield lock.tryLock(request.get("wait").getAsLong(), lease, MILLISECONDS);
            }
            case "unlock" -> {
                lock.unlock();
                yield true;
            }
            default -> throw new UnsupportedOperationException(action);
        };
    }

    /** Uses reflection because 2.2 has no package org.redisson.config. */
    private static RedissonClient connect(URI url) throws ReflectiveOperationException {
        Class<?> type = Redisson.class.getMethod("getConfig").getReturnType();
        Object config = type.getConstructor().newInstance();
        Object server = type.getMethod("useSingleServer").invoke(config);
        String address = System.getProperty("scheme") + url.getAuthority();
        server.getClass().getMethod("setAddress", String.class).invoke(server, address);
        return (RedissonClient) Redisson.class.getMethod("create", type).invoke(null, config);
    }
}
