package strongroom.jce;

import java.io.IOException;
import java.math.BigInteger;
import java.security.AlgorithmParameters;
import java.security.GeneralSecurityException;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.ECFieldFp;
import java.security.spec.ECGenParameterSpec;
import java.security.spec.ECParameterSpec;
import java.security.spec.ECPoint;
import java.security.spec.EllipticCurve;
import java.security.spec.InvalidParameterSpecException;

/** Elliptic curves, from Java's specifications to PKCS#11's encodings and back. */
final class Curves {
    private Curves() {}

    /** CKA_EC_PARAMS of a curve. */
    static byte[] encode(AlgorithmParameterSpec curve) {
        try {
            return parameters(curve).getEncoded();
        } catch (GeneralSecurityException | IOException e) {
            throw new IllegalArgumentException("the EC parameters are not those of a named curve", e);
        }
    }

    /** CKA_EC_PARAMS of the curve with this Java name. */
    static byte[] named(String name) {
        return encode(new ECGenParameterSpec(name));
    }

    /** The curve of CKA_EC_PARAMS, given as bytes or as a specification already. */
    static ECParameterSpec of(Object params) {
        if (params instanceof ECParameterSpec curve) {
            return curve;
        }
        if (!(params instanceof byte[] encoded)) {
            throw new IllegalArgumentException("the curve is missing: set the attribute EC_PARAMS");
        }
        try {
            AlgorithmParameters parameters = AlgorithmParameters.getInstance("EC");
            parameters.init(encoded);
            return parameters.getParameterSpec(ECParameterSpec.class);
        } catch (GeneralSecurityException | IOException e) {
            throw new IllegalArgumentException("this JVM does not support the curve in EC_PARAMS", e);
        }
    }

    /** CKA_EC_POINT: an OCTET STRING with the uncompressed point. */
    static byte[] encode(ECPoint point, ECParameterSpec curve) {
        int length = (curve.getCurve().getField().getFieldSize() + 7) / 8;
        byte[] bytes = new byte[1 + 2 * length];
        bytes[0] = 4;
        Der.place(point.getAffineX(), bytes, 1, length);
        Der.place(point.getAffineY(), bytes, 1 + length, length);
        return Der.value(Der.OCTET_STRING, bytes);
    }

    /** Whether a point is on the curve: y² = x³ + ax + b in its field. */
    static boolean holds(EllipticCurve curve, ECPoint point) {
        if (point.equals(ECPoint.POINT_INFINITY) || !(curve.getField() instanceof ECFieldFp field)) {
            return false;
        }
        BigInteger x = point.getAffineX();
        BigInteger y = point.getAffineY();
        BigInteger rest = x.pow(3).add(curve.getA().multiply(x)).add(curve.getB()).subtract(y.pow(2));
        boolean inField = x.max(y).compareTo(field.getP()) < 0 && x.min(y).signum() >= 0;
        return inField && rest.mod(field.getP()).signum() == 0;
    }

    private static AlgorithmParameters parameters(AlgorithmParameterSpec curve)
            throws GeneralSecurityException {
        AlgorithmParameters parameters = AlgorithmParameters.getInstance("EC");
        try {
            parameters.init(curve);
        } catch (InvalidParameterSpecException e) {
            // Another provider has its own specification classes, so compare the numbers.
            if (!(curve instanceof ECParameterSpec given)) {
                throw e;
            }
            parameters.init(new ECParameterSpec(
                    given.getCurve(), given.getGenerator(), given.getOrder(), given.getCofactor()));
        }
        return parameters;
    }
}
