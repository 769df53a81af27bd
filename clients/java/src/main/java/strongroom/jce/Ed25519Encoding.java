package strongroom.jce;

import java.security.GeneralSecurityException;
import java.security.InvalidKeyException;
import java.security.KeyFactory;
import java.security.interfaces.EdECPrivateKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Set;

/** Ed25519 keys in the forms that programs have them: bare, in a DER string, or in X.509 and PKCS#8 (RFC 8410). */
final class Ed25519Encoding {
    private static final int LENGTH = 32;
    /** What may stand before the bytes: nothing, a sign, an OCTET STRING's header, a BIT STRING's. */
    private static final Set<String> PREFIXES = Set.of("", "00", "0420", "032100");
    private static final String X509_PREFIX = "302a300506032b6570032100";

    private Ed25519Encoding() {}

    /** CKA_EC_POINT of a public key. */
    static byte[] point(byte[] encoded) throws InvalidKeyException {
        String prefix = prefix(encoded);
        if (!PREFIXES.contains(prefix) && !prefix.equals(X509_PREFIX)) {
            throw notEd25519(null);
        }
        return Der.value(Der.OCTET_STRING, tail(encoded));
    }

    /** CKA_VALUE of a private key. PKCS#8 may go on after the seed, so the JDK reads that form. */
    static byte[] seed(byte[] encoded) throws InvalidKeyException {
        if (encoded != null && encoded.length <= LENGTH + 2 && PREFIXES.contains(prefix(encoded))) {
            return tail(encoded);
        }
        try {
            KeyFactory factory = KeyFactory.getInstance("Ed25519", Jdk.provider("KeyFactory", "Ed25519"));
            return ((EdECPrivateKey) factory.generatePrivate(new PKCS8EncodedKeySpec(encoded))).getBytes().orElseThrow();
        } catch (GeneralSecurityException | RuntimeException e) {
            throw notEd25519(e);
        }
    }

    private static String prefix(byte[] encoded) throws InvalidKeyException {
        if (encoded == null || encoded.length < LENGTH) {
            throw notEd25519(null);
        }
        return HexFormat.of().formatHex(encoded, 0, encoded.length - LENGTH);
    }

    private static byte[] tail(byte[] encoded) {
        return Arrays.copyOfRange(encoded, encoded.length - LENGTH, encoded.length);
    }

    private static InvalidKeyException notEd25519(Exception cause) {
        return new InvalidKeyException("expected an Ed25519 key: the HSM has no other Edwards curve", cause);
    }
}
