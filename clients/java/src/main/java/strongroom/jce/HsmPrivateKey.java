package strongroom.jce;

import java.math.BigInteger;
import java.security.PrivateKey;
import java.security.interfaces.ECKey;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.EdECKey;
import java.security.interfaces.RSAKey;
import java.security.interfaces.RSAPrivateKey;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.ECParameterSpec;
import java.security.spec.NamedParameterSpec;

/**
 * The private half of a pair in an HSM.
 *
 * <p>A program that names no provider gets the first one that takes the key, and the JDK's own stand before
 * this one. They take any {@link RSAPrivateKey} or {@link ECPrivateKey} as if it could tell its numbers, and
 * fail when it is too late to turn to another provider. So these classes see to it that they refuse at the
 * beginning: TLS servers and jarsigner depend on that.
 */
public class HsmPrivateKey extends HsmKey implements PrivateKey {
    private static final long serialVersionUID = 1L;
    private static final String STAYS_IN_HSM = "the private key cannot leave the HSM: use the CloudHSM provider";

    HsmPrivateKey(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        super(hsm, handle, facts);
    }

    /** Creates the subclass for the key's algorithm. */
    static HsmPrivateKey of(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        if (facts.isEdwards()) {
            return new Edwards(hsm, handle, facts);
        } else if (facts.type() == Ck.CKK_RSA) {
            return Settings.OPAQUE_RSA_KEYS.isOn() ? new OpaqueRsa(hsm, handle, facts) : new Rsa(hsm, handle, facts);
        } else if (facts.type() == Ck.CKK_EC) {
            return Settings.TYPED_EC_KEYS.isOn() ? new TypedEc(hsm, handle, facts) : new Ec(hsm, handle, facts);
        }
        return new HsmPrivateKey(hsm, handle, facts);
    }

    /** The curve or the parameter set; null if the algorithm has none. */
    public AlgorithmParameterSpec getParams() {
        return parameterSet();
    }

    /** An RSA key for libraries that read the private exponent of any {@link RSAPrivateKey}. */
    static class OpaqueRsa extends HsmPrivateKey implements RSAKey {
        private static final long serialVersionUID = 1L;

        OpaqueRsa(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        @Override
        public BigInteger getModulus() {
            return facts().modulus();
        }
    }

    /** An RSA key. */
    static final class Rsa extends OpaqueRsa implements RSAPrivateKey {
        private static final long serialVersionUID = 1L;

        Rsa(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        /** Throws, which is how the JDK's providers learn in time that the key is not for them. */
        @Override
        public BigInteger getPrivateExponent() {
            throw new UnsupportedOperationException(STAYS_IN_HSM + ". If a library asks for it, run Java with "
                    + Settings.OPAQUE_RSA_KEYS.option());
        }

        /** Returns parameters that no RSASSA-PSS key has: the JDK's PSS provider checks nothing else. */
        @Override
        public AlgorithmParameterSpec getParams() {
            return InHsm.KEY;
        }
    }

    private enum InHsm implements AlgorithmParameterSpec {
        KEY
    }

    /** A key of an elliptic curve. */
    static class Ec extends HsmPrivateKey implements ECKey {
        private static final long serialVersionUID = 1L;

        Ec(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        @Override
        public ECParameterSpec getParams() {
            return Curves.of(facts().value(Ck.CKA_EC_PARAMS));
        }
    }

    /**
     * A key of an elliptic curve for programs that cast it: those written for CloudHSM cast a key factory's result.
     * JDK 17 can't be told that its own provider is wrong for it, so for such a key a program names the provider.
     */
    static final class TypedEc extends Ec implements ECPrivateKey {
        private static final long serialVersionUID = 1L;

        TypedEc(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        @Override
        public BigInteger getS() {
            throw new UnsupportedOperationException(STAYS_IN_HSM);
        }
    }

    /** An Ed25519 key. */
    static final class Edwards extends HsmPrivateKey implements EdECKey {
        private static final long serialVersionUID = 1L;

        Edwards(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        @Override
        public NamedParameterSpec getParams() {
            return NamedParameterSpec.ED25519;
        }
    }
}
