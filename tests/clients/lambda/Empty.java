/** Shows how long the JVM takes to reach a function's first line. */
public final class Empty {
    public static void main(String[] arguments) {
        System.out.println();
    }
}
