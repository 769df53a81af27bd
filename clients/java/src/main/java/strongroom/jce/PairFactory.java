package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyFactory;
import java.security.KeyFactorySpi;
import java.security.NoSuchAlgorithmException;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.X509EncodedKeySpec;

/** Brings public and private keys into the HSM, in any form that the JDK reads, or in attributes. */
final class PairFactory extends KeyFactorySpi {
    private final Hsm hsm;
    private final long type;
    private final String algorithm;

    /** A factory for keys of the type CKK_…, with this Java name. */
    PairFactory(Hsm hsm, long type, String algorithm) {
        this.hsm = hsm;
        this.type = type;
        this.algorithm = algorithm;
    }

    private boolean hasParameterSets() {
        return type == Ck.CKK_ML_KEM || type == Ck.CKK_ML_DSA;
    }

    /** Refuses a key of another algorithm. */
    private <K extends HsmKey> K ofThisAlgorithm(K key) throws InvalidKeyException {
        if ((key.facts().isEdwards() ? Ck.CKK_EC_EDWARDS : key.facts().type()) != type) {
            throw new InvalidKeyException("expected an " + algorithm + " key, but got " + key.getAlgorithm());
        } else if (hasParameterSets()) {
            ParameterSet.of(key).require(algorithm);
        }
        return key;
    }

    private KeyFactory plain() throws InvalidKeySpecException {
        try {
            return KeyFactory.getInstance(algorithm, Jdk.provider("KeyFactory", algorithm));
        } catch (NoSuchAlgorithmException | RuntimeException e) {
            throw new InvalidKeySpecException("cannot import " + algorithm + " keys: this JVM lacks them", e);
        }
    }

    @Override
    protected PublicKey engineGeneratePublic(KeySpec spec) throws InvalidKeySpecException {
        try {
            if (spec instanceof KeyAttributesMap said) {
                return (PublicKey) Import.said(hsm, ObjectClassType.PUBLIC_KEY, type, said);
            } else if (hasParameterSets() && spec instanceof X509EncodedKeySpec encoded) {
                return Import.encodedPublicKey(hsm, algorithm, encoded.getEncoded());
            }
            return Import.publicKey(hsm, plain().generatePublic(spec));
        } catch (InvalidKeyException | HsmException | IllegalArgumentException e) {
            throw new InvalidKeySpecException(e.getMessage(), e);
        }
    }

    @Override
    protected PrivateKey engineGeneratePrivate(KeySpec spec) throws InvalidKeySpecException {
        try {
            if (hasParameterSets() && spec instanceof PKCS8EncodedKeySpec encoded) {
                return Import.encodedPrivateKey(hsm, algorithm, encoded.getEncoded(), new Template());
            }
            HsmKey key = spec instanceof KeyAttributesMap said
                    ? Import.said(hsm, ObjectClassType.PRIVATE_KEY, type, said)
                    : Import.privateKey(hsm, plain().generatePrivate(spec), new Template());
            return imported((HsmPrivateKey) key);
        } catch (InvalidKeyException | HsmException | IllegalArgumentException e) {
            throw new InvalidKeySpecException(e.getMessage(), e);
        }
    }

    private HsmPrivateKey imported(HsmPrivateKey key) {
        return key instanceof HsmPrivateKey.Ec
                ? new HsmPrivateKey.TypedEc(hsm, key.sharedHandle(), key.facts()) : key;
    }

    @Override
    protected <T extends KeySpec> T engineGetKeySpec(Key key, Class<T> spec) throws InvalidKeySpecException {
        if (!(key instanceof PublicKey)) {
            throw new InvalidKeySpecException("cannot return a KeySpec: the key stays in the HSM");
        }
        X509EncodedKeySpec encoded = new X509EncodedKeySpec(key.getEncoded());
        if (!hasParameterSets()) {
            KeyFactory plain = plain();
            return plain.getKeySpec(plain.generatePublic(encoded), spec);
        } else if (!spec.isInstance(encoded)) {
            throw new InvalidKeySpecException("expected X509EncodedKeySpec.class");
        }
        try {
            ParameterSet.publicKey(algorithm, key.getEncoded());
            return spec.cast(encoded);
        } catch (InvalidKeyException e) {
            throw new InvalidKeySpecException(e.getMessage(), e);
        }
    }

    @Override
    protected Key engineTranslateKey(Key key) throws InvalidKeyException {
        try {
            if (key instanceof HsmKey ours && ours.hsm() == hsm) {
                return ofThisAlgorithm(ours);
            } else if (key instanceof PublicKey publicKey) {
                return ofThisAlgorithm(Import.publicKey(hsm, publicKey));
            } else if (key instanceof PrivateKey privateKey) {
                return imported(ofThisAlgorithm(Import.privateKey(hsm, privateKey, new Template())));
            }
        } catch (HsmException | IllegalArgumentException e) {
            throw new InvalidKeyException(e.getMessage(), e);
        }
        throw new InvalidKeyException("expected a PublicKey or a PrivateKey");
    }
}
