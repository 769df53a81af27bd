package strongroom.bench;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.Provider;
import java.security.Signature;
import java.util.concurrent.TimeUnit;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.BenchmarkMode;
import org.openjdk.jmh.annotations.Mode;
import org.openjdk.jmh.annotations.OutputTimeUnit;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;

/** The C library's work in {@code cargo xtask bench jce}, done through the JCE provider. */
@State(Scope.Benchmark)
@BenchmarkMode(Mode.SampleTime)
@OutputTimeUnit(TimeUnit.MICROSECONDS)
public class Signing {
    private final byte[] message = new byte[32];
    private Signature rsa;
    private Signature ec;

    /** Makes the keys in the HSM. */
    @Setup
    public void keys() throws Exception {
        Provider provider = new CloudHsmProvider();
        rsa = signer(provider, "RSA", 2048, "SHA256withRSA");
        ec = signer(provider, "EC", 256, "NONEwithECDSA");
    }

    private static Signature signer(Provider provider, String key, int size, String algorithm) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance(key, provider);
        generator.initialize(size);
        KeyPair pair = generator.generateKeyPair();
        Signature signer = Signature.getInstance(algorithm, provider);
        signer.initSign(pair.getPrivate());
        return signer;
    }

    /** RSA-2048 with PKCS#1 v1.5 and SHA-256. */
    @Benchmark
    public byte[] rsa2048() throws Exception {
        rsa.update(message);
        return rsa.sign();
    }

    /** ECDSA on P-256 over a digest. */
    @Benchmark
    public byte[] p256() throws Exception {
        ec.update(message);
        return ec.sign();
    }
}
