package strongroom.jce;

import java.io.ByteArrayInputStream;
import java.nio.charset.StandardCharsets;
import java.security.ProviderException;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.util.HexFormat;
import java.util.Set;

/**
 * keytool takes a key's public half from its certificate, even to get it its first one. These commands alone see an
 * unsigned stand-in for a key that has none: a TLS server would present it.
 */
final class PlaceholderCertificate {
    /** The methods of {@code -certreq}, {@code -selfcert} and {@code -importcert}. */
    private static final Set<String> KEYTOOL_METHODS = Set.of("doCertReq", "doSelfCert", "installReply");
    private static final byte[] VERSION_3_SERIAL_1 = HexFormat.of().parseHex("a003020102020101");
    private static final byte[] SHA256_WITH_ECDSA = HexFormat.of().parseHex("300a06082a8648ce3d040302");
    private static final byte[] COMMON_NAME = {6, 3, 0x55, 4, 3};
    private static final int UTF8_STRING = 0x0c;
    private static final int UTC_TIME = 0x17;

    private PlaceholderCertificate() {}

    static boolean isWanted() {
        return Callers.isKeytool(KEYTOOL_METHODS);
    }

    /** A certificate for {@code CN=alias}. */
    static Certificate of(String alias, HsmPrivateKey key) {
        byte[] text = Der.value(UTF8_STRING, alias.getBytes(StandardCharsets.UTF_8));
        byte[] name = Der.value(Der.SEQUENCE, Der.value(Der.SET, Der.value(Der.SEQUENCE, COMMON_NAME, text)));
        byte[] time = Der.value(UTC_TIME, "000101000000Z".getBytes(StandardCharsets.US_ASCII));
        byte[] content = Der.value(Der.SEQUENCE, VERSION_3_SERIAL_1, SHA256_WITH_ECDSA, name,
                Der.value(Der.SEQUENCE, time, time), name, key.facts().value(Ck.CKA_PUBLIC_KEY_INFO));
        byte[] encoded = Der.value(Der.SEQUENCE, content, SHA256_WITH_ECDSA, Der.value(Der.BIT_STRING, new byte[2]));
        try {
            return CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(encoded));
        } catch (CertificateException e) {
            throw new ProviderException("this JVM cannot read the public key of " + Warnings.quote(alias), e);
        }
    }
}
