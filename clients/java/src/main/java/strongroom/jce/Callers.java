package strongroom.jce;

import java.util.List;
import java.util.Set;

/**
 * Who asks for a service. With this provider first in the list, the JDK's own code would get it for the ephemeral keys
 * of TLS and for the keys of certificates, and could neither read nor use them.
 */
final class Callers {
    /** Java chooses these without a key, so that {@code supportsParameter} can't turn them down. */
    private static final Set<String> CHOSEN_WITHOUT_KEY =
            Set.of("KeyPairGenerator", "KeyGenerator", "KeyFactory", "SecretKeyFactory", "Mac");
    private static final List<String> FRAMEWORK =
            List.of("java.security.", "javax.crypto.", "sun.security.jca.", "strongroom.jce.Callers",
                    "strongroom.jce.Services");

    private Callers() {}

    /** Whether the JDK's own code asks for this type of service, without a key of the HSM. */
    static boolean isForJdkKeys(String type) {
        return CHOSEN_WITHOUT_KEY.contains(type) && StackWalker.getInstance().walk(frames -> frames
                .filter(frame -> !isFramework(frame) || frame.getMethodName().equals("chooseProvider"))
                .findFirst()
                .map(frame -> isJdk(frame.getClassName()))
                .orElse(false));
    }

    /** Whether one of these methods of keytool is running. */
    static boolean isKeytool(Set<String> methods) {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(frame ->
                frame.getClassName().equals("sun.security.tools.keytool.Main")
                        && methods.contains(frame.getMethodName())));
    }

    private static boolean isFramework(StackWalker.StackFrame frame) {
        return FRAMEWORK.stream().anyMatch(frame.getClassName()::startsWith);
    }

    /** keytool and jarsigner work on the user's keys, as applications do. */
    private static boolean isJdk(String className) {
        return className.startsWith("com.sun.crypto.")
                || className.startsWith("sun.security.") && !className.startsWith("sun.security.tools.");
    }
}
