package strongroom.jce;

import java.lang.ref.Reference;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.ProviderException;
import java.security.PublicKey;
import java.security.interfaces.ECPublicKey;
import java.security.interfaces.EdECPublicKey;
import java.security.interfaces.RSAPublicKey;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.ECParameterSpec;
import java.security.spec.ECPoint;
import java.security.spec.EdECPoint;
import java.security.spec.NamedParameterSpec;
import java.security.spec.X509EncodedKeySpec;
import java.util.Arrays;

/** The public half of a pair in an HSM. It exposes its numbers, so any provider can verify and encrypt by it. */
public class HsmPublicKey extends HsmKey implements PublicKey {
    private static final long serialVersionUID = 1L;

    HsmPublicKey(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        super(hsm, handle, facts);
    }

    /** Creates the subclass for the key's algorithm. */
    static HsmPublicKey of(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        if (facts.isEdwards()) {
            return new Edwards(hsm, handle, facts);
        } else if (facts.type() == Ck.CKK_RSA) {
            return new Rsa(hsm, handle, facts);
        } else if (facts.type() == Ck.CKK_EC) {
            return new Ec(hsm, handle, facts);
        }
        return new HsmPublicKey(hsm, handle, facts);
    }

    /** The curve or the parameter set; null if the algorithm has none. */
    public AlgorithmParameterSpec getParams() {
        return parameterSet();
    }

    @Override
    public String getFormat() {
        return "X.509";
    }

    /** SubjectPublicKeyInfo, DER. */
    @Override
    public byte[] getEncoded() {
        return facts().value(Ck.CKA_PUBLIC_KEY_INFO).clone();
    }

    /** The extended public key ({@code xpub…}) of a wallet's key on secp256k1; null for other keys. */
    public final String getExtendedPublicKey() {
        byte[] text = hsm().read(handle(), Ck.CKA_STRONGROOM_XPUB)[0];
        Reference.reachabilityFence(this);
        return text == null || text.length == 0 ? null : new String(text, StandardCharsets.US_ASCII);
    }

    /** Equal to any provider's object for the same key, such as a certificate's. */
    @Override
    public boolean equals(Object other) {
        return other instanceof PublicKey key && Arrays.equals(key.getEncoded(), getEncoded());
    }

    @Override
    public int hashCode() {
        return Arrays.hashCode(getEncoded());
    }

    /** The JDK's own object of the same key, which has read the encoding. */
    static PublicKey plain(String algorithm, byte[] encoded) {
        try {
            KeyFactory factory = KeyFactory.getInstance(algorithm, Jdk.provider("KeyFactory", algorithm));
            return factory.generatePublic(new X509EncodedKeySpec(encoded));
        } catch (GeneralSecurityException e) {
            throw new ProviderException("cannot parse the public key that the HSM returned", e);
        }
    }

    /** An RSA key. */
    static final class Rsa extends HsmPublicKey implements RSAPublicKey {
        private static final long serialVersionUID = 1L;

        private final transient RSAPublicKey plain;

        Rsa(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
            plain = (RSAPublicKey) plain("RSA", getEncoded());
        }

        @Override
        public BigInteger getModulus() {
            return plain.getModulus();
        }

        @Override
        public BigInteger getPublicExponent() {
            return plain.getPublicExponent();
        }
    }

    /** A key of an elliptic curve. */
    static final class Ec extends HsmPublicKey implements ECPublicKey {
        private static final long serialVersionUID = 1L;

        private final transient ECPublicKey plain;

        Ec(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
            plain = (ECPublicKey) plain("EC", getEncoded());
        }

        @Override
        public ECPoint getW() {
            return plain.getW();
        }

        @Override
        public ECParameterSpec getParams() {
            return plain.getParams();
        }
    }

    /** An Ed25519 key. */
    static final class Edwards extends HsmPublicKey implements EdECPublicKey {
        private static final long serialVersionUID = 1L;

        private final transient EdECPublicKey plain;

        Edwards(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
            plain = (EdECPublicKey) plain("EdDSA", getEncoded());
        }

        @Override
        public EdECPoint getPoint() {
            return plain.getPoint();
        }

        @Override
        public NamedParameterSpec getParams() {
            return plain.getParams();
        }
    }
}
