package strongroom.jce;

/** The provider's system properties. Each is read when it matters, so a program may set it late. */
enum Settings {
    /** AES-GCM refuses to encrypt if the program gives an IV. */
    REFUSE_GIVEN_IV("refuseGivenIv"),
    /** RSA private keys are no {@code RSAPrivateKey}, so libraries don't ask for the exponent. */
    OPAQUE_RSA_KEYS("opaqueRsaKeys"),
    /** EC private keys are an {@code ECPrivateKey}, as those from a {@code KeyFactory} always are. */
    TYPED_EC_KEYS("typedEcKeys"),
    /** A secret key that RSA unwraps is in the program's memory. */
    READABLE_UNWRAPPED_KEYS("readableUnwrappedKeys");

    private final String property;

    Settings(String name) {
        property = "strongroom.jce." + name;
    }

    boolean isOn() {
        return Boolean.getBoolean(property);
    }

    /** The JVM's option that turns it on. */
    String option() {
        return "-D" + property + "=true";
    }
}
