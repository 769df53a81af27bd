package strongroom.jce;

import java.io.IOException;
import java.security.AlgorithmParameters;
import java.security.AlgorithmParametersSpi;
import java.security.NoSuchAlgorithmException;
import java.security.ProviderException;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.InvalidParameterSpecException;

/** The JDK's algorithm parameters under this provider's name: libraries ask the provider that they were given. */
final class LocalParameters extends AlgorithmParametersSpi {
    private final AlgorithmParameters parameters;

    LocalParameters(String algorithm) {
        parameters = empty(algorithm);
    }

    /** Parameters that this provider has checked already. */
    static AlgorithmParameters of(String algorithm, AlgorithmParameterSpec spec) {
        try {
            AlgorithmParameters parameters = empty(algorithm);
            parameters.init(spec);
            return parameters;
        } catch (InvalidParameterSpecException e) {
            throw new ProviderException(e);
        }
    }

    private static AlgorithmParameters empty(String algorithm) {
        try {
            return AlgorithmParameters.getInstance(algorithm, Jdk.provider("AlgorithmParameters", algorithm));
        } catch (NoSuchAlgorithmException e) {
            throw new ProviderException(e);
        }
    }

    @Override
    protected void engineInit(AlgorithmParameterSpec spec) throws InvalidParameterSpecException {
        parameters.init(spec);
    }

    @Override
    protected void engineInit(byte[] encoded) throws IOException {
        parameters.init(encoded);
    }

    @Override
    protected void engineInit(byte[] encoded, String format) throws IOException {
        parameters.init(encoded, format);
    }

    @Override
    protected <T extends AlgorithmParameterSpec> T engineGetParameterSpec(Class<T> type)
            throws InvalidParameterSpecException {
        return parameters.getParameterSpec(type);
    }

    @Override
    protected byte[] engineGetEncoded() throws IOException {
        return parameters.getEncoded();
    }

    @Override
    protected byte[] engineGetEncoded(String format) throws IOException {
        return parameters.getEncoded(format);
    }

    @Override
    protected String engineToString() {
        return parameters.toString();
    }
}
