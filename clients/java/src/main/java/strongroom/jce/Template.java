package strongroom.jce;

import com.amazonaws.cloudhsm.jce.jni.MldsaAlgorithm;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyType;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.security.spec.ECParameterSpec;
import java.security.spec.ECPoint;
import java.util.LinkedHashMap;
import java.util.Map;

/** Attributes in wire form: numbers and bytes. An attribute's first value wins. */
final class Template {
    private static final byte[] TRUE = {1};
    private static final byte[] FALSE = {0};

    private final Map<Long, byte[]> values = new LinkedHashMap<>();

    Template() {}

    /** The attributes that a program has set. */
    Template(KeyAttributesMap said) {
        for (Map.Entry<KeyAttribute, Object> entry : said.asMap().entrySet()) {
            add(entry.getKey().number(), value(entry.getKey(), entry.getValue(), said));
        }
    }

    Template add(long kind, byte[] value) {
        values.putIfAbsent(kind, value);
        return this;
    }

    Template add(long kind, long number) {
        return add(kind, number(number));
    }

    /** Sets these attributes to true unless they are already set. */
    Template allow(long... kinds) {
        for (long kind : kinds) {
            add(kind, TRUE);
        }
        return this;
    }

    boolean says(long kind) {
        return values.containsKey(kind);
    }

    byte[] remove(long kind) {
        return values.remove(kind);
    }

    long[] kinds() {
        long[] kinds = new long[values.size()];
        int at = 0;
        for (long kind : values.keySet()) {
            kinds[at++] = kind;
        }
        return kinds;
    }

    byte[][] bytes() {
        return values.values().toArray(new byte[0][]);
    }

    /** A CK_ULONG in wire form. */
    static byte[] number(long number) {
        return ByteBuffer.allocate(Long.BYTES).order(ByteOrder.LITTLE_ENDIAN).putLong(number).array();
    }

    static long number(byte[] bytes) {
        return ByteBuffer.wrap(bytes).order(ByteOrder.LITTLE_ENDIAN).getLong();
    }

    private static byte[] value(KeyAttribute attribute, Object value, KeyAttributesMap said) {
        if (value instanceof Boolean on) {
            return on ? TRUE : FALSE;
        } else if (value instanceof String text) {
            return text.getBytes(StandardCharsets.UTF_8);
        } else if (value instanceof KeyType type) {
            return number(type.number());
        } else if (value instanceof ObjectClassType type) {
            return number(type.number());
        } else if (value instanceof MldsaAlgorithm set) {
            // CKP_ML_DSA_44 is 1, and so on.
            return number(set.ordinal() + 1L);
        } else if (value instanceof Integer number) {
            return number(attribute == KeyAttribute.SIZE ? (number + 7) / 8 : number);
        } else if (value instanceof ECParameterSpec curve) {
            return Curves.encode(curve);
        } else if (value instanceof ECPoint point) {
            return Curves.encode(point, Curves.of(said.get(KeyAttribute.EC_PARAMS)));
        }
        return (byte[]) value;
    }
}
