import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;

/** Does with Redisson what the lines on standard input say: see the README of the drivers. */
public final class Driver {
    private record Actor(int client, long number) {}

    private final Gson json = new GsonBuilder().serializeNulls().disableHtmlEscaping().create();
    private final Map<Integer, Client> clients = new ConcurrentHashMap<>();
    private final Map<Actor, ExecutorService> threads = new ConcurrentHashMap<>();
    private final Map<Actor, Thread> callers = new ConcurrentHashMap<>();

    public static void main(String[] args) {
        int status = 0;
        try {
            new Driver().run();
        } catch (IOException | RuntimeException error) {
            error.printStackTrace();
            status = 1;
        }
        // Not by exit: nothing is to be released, and no thread waited for.
        Runtime.getRuntime().halt(status);
    }

    private void run() throws IOException {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            Request request = json.fromJson(line, Request.class);
            if ("parked".equals(request.action())) {
                answer(request, System.nanoTime(), isParked(request), null);
            } else if (request.async()) {
                start(request);
            } else {
                threads.computeIfAbsent(
                                new Actor(request.client(), request.actor()),
                                actor -> Executors.newSingleThreadExecutor())
                        .execute(() -> call(request));
            }
        }
    }

    private boolean isParked(Request request) {
        Thread thread = callers.get(new Actor(request.client(), request.actor()));
        Object blocker = thread == null ? null : LockSupport.getBlocker(thread);
        return blocker != null && blocker.getClass().getEnclosingClass() == Semaphore.class;
    }

    private void call(Request request) {
        callers.put(new Actor(request.client(), request.actor()), Thread.currentThread());
        long began = System.nanoTime();
        try {
            Object value = switch (request.action()) {
                case "connect" -> {
                    clients.put(request.client(), new Client(request.url(), request.ttl()));
                    yield null;
                }
                case "close" -> {
                    clients.remove(request.client()).close();
                    yield null;
                }
                case "load" -> Load.load(client(request), request);
                case "keep" -> Load.keep(client(request), request);
                default -> Blocking.call(client(request).object(request), request);
            };
            answer(request, began, value, null);
        } catch (Exception error) {
            answer(request, began, null, error);
        }
    }

    private void start(Request request) {
        long began = System.nanoTime();
        CompletionStage<?> done;
        try {
            done = Async.call(client(request).object(request), request);
        } catch (RuntimeException error) {
            done = CompletableFuture.failedFuture(error);
        }
        done.whenComplete((value, error) -> answer(request, began, value, error));
    }

    private Client client(Request request) {
        Client client = clients.get(request.client());
        if (client == null) {
            throw new IllegalStateException("client " + request.client() + " is not connected");
        }
        return client;
    }

    private void answer(Request request, long began, Object value, Throwable error) {
        Map<String, Object> answer = new LinkedHashMap<>();
        answer.put("id", request.id());
        answer.put("began", began);
        answer.put("ended", System.nanoTime());
        if (error == null) {
            answer.put("value", value);
        } else {
            answer.put("error", text(request, error));
        }
        System.out.println(json.toJson(answer));
    }

    private static String text(Request request, Throwable error) {
        // What went wrong is often wrapped, in blocking methods in another way than in others.
        Throwable cause = error;
        while (cause.getCause() != null) {
            cause = cause.getCause();
        }
        return cause instanceof UnsupportedOperationException
                ? "unsupported: " + request.action() + " of " + request.kind()
                : cause.toString();
    }
}
