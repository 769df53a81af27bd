package strongroom.jce;

import java.security.spec.AlgorithmParameterSpec;

/** Makes the Signature {@code BIP340} use its key as BIP-341 tweaks it. */
public final class TaprootParameterSpec implements AlgorithmParameterSpec {
    private final byte[] merkleRoot;

    /** For an output without scripts (BIP-86). */
    public TaprootParameterSpec() {
        merkleRoot = new byte[0];
    }

    /** For an output whose script tree has this root of 32 bytes. */
    public TaprootParameterSpec(byte[] merkleRoot) {
        if (merkleRoot.length != 32) {
            throw new IllegalArgumentException("a Merkle root has 32 bytes, not " + merkleRoot.length);
        }
        this.merkleRoot = merkleRoot.clone();
    }

    Mechanism mechanism() {
        return new Mechanism(Ck.CKM_STRONGROOM_SCHNORR, null, new byte[][] {merkleRoot});
    }
}
