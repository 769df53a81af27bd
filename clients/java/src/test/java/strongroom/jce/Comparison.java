package strongroom.jce;

import java.util.Arrays;
import java.util.List;
import java.util.Set;

/** Makes the same calls on an object of the JDK and on one of this provider, and collects what differs. */
final class Comparison<T> {
    /** A call, which gets the object and its side: 0 for the JDK. */
    interface Call<T> {
        Object on(T object, int side) throws Exception;
    }

    interface Action<T> {
        void on(T object, int side) throws Exception;
    }

    private final List<T> objects;
    private final Set<String> differences;
    private final String name;
    /** Their states may differ after a difference, and after some failures. */
    private boolean hasEnded;

    Comparison(String name, T jdk, T ours, Set<String> differences) {
        this.name = name;
        this.objects = List.of(jdk, ours);
        this.differences = differences;
    }

    boolean hasEnded() {
        return hasEnded;
    }

    void end() {
        hasEnded = true;
    }

    /** Whether both succeeded with the same result. */
    boolean call(String description, Call<T> call) {
        String[] results = new String[2];
        boolean hasFailed = false;
        for (int side = 0; side < 2; side++) {
            try {
                results[side] = text(call.on(objects.get(side), side));
            } catch (Exception e) {
                results[side] = e.getClass().getSimpleName();
                hasFailed = true;
            }
        }
        if (!results[0].equals(results[1])) {
            differences.add(name + " " + description + ": " + results[0] + " in the JDK, " + results[1] + " here");
            hasEnded = true;
        }
        return !hasFailed && !hasEnded;
    }

    boolean run(String description, Action<T> action) {
        return call(description, (object, side) -> {
            action.on(object, side);
            return "done";
        });
    }

    private static String text(Object result) {
        if (result instanceof byte[] bytes) {
            return bytes.length + " bytes (" + Integer.toHexString(Arrays.hashCode(bytes)) + ")";
        }
        return String.valueOf(result);
    }
}
