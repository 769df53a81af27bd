package strongroom.jce;

/** Warnings to the program's log, which is standard error unless it has configured another. */
final class Warnings {
    static final String LOGGER = "strongroom.jce";

    private Warnings() {}

    static void log(String message) {
        System.getLogger(LOGGER).log(System.Logger.Level.WARNING, message);
    }

    /** A label in quotes, without control characters that could forge a line of the log. */
    static String quote(String label) {
        return '"' + label.replaceAll("[\\p{Cc}\\p{Cf}\\p{Zl}\\p{Zp}]", "?") + '"';
    }
}
