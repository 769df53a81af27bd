package strongroom.jce;

import java.math.BigInteger;
import java.security.PrivateKey;
import java.security.interfaces.ECKey;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.EdECKey;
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

    HsmPrivateKey(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        super(hsm, handle, facts);
    }

    /** Creates the subclass for the key's algorithm. */
    static HsmPrivateKey of(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        if (facts.isEdwards()) {
            return new Edwards(hsm, handle, facts);
        } else if (facts.type() == Ck.CKK_RSA) {
            return new Rsa(hsm, handle, facts);
        } else if (facts.type() == Ck.CKK_EC) {
            return new Ec(hsm, handle, facts);
        }
        return new HsmPrivateKey(hsm, handle, facts);
    }

    private static UnsupportedOperationException stays() {
        return new UnsupportedOperationException("the private key cannot leave the HSM: use the CloudHSM provider");
    }

    /** An RSA key. */
    static final class Rsa extends HsmPrivateKey implements RSAPrivateKey {
        private static final long serialVersionUID = 1L;

        Rsa(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        @Override
        public BigInteger getModulus() {
            return facts().modulus();
        }

        /** Throws, which is how the JDK's providers learn in time that the key is not for them. */
        @Override
        public BigInteger getPrivateExponent() {
            throw stays();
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
     * A key of an elliptic curve that the program brought into the HSM. Programs written for CloudHSM cast a key
     * factory's result to an {@link ECPrivateKey}. JDK 17 can't be told that its own provider is wrong for it, so for
     * such a key a program names the provider, or gets it from the key store.
     */
    static final class ImportedEc extends Ec implements ECPrivateKey {
        private static final long serialVersionUID = 1L;

        ImportedEc(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
            super(hsm, handle, facts);
        }

        @Override
        public BigInteger getS() {
            throw stays();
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
