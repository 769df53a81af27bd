package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyType;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Finds keys in the HSM. A search that overlaps a save may miss the key that becomes a token key, or find it twice.
 * A key is saved once, so two searches in a row see every key.
 */
final class KeySearch {
    private static final List<ObjectClassType> ENTRY_CLASSES =
            List.of(ObjectClassType.PRIVATE_KEY, ObjectClassType.SECRET_KEY);
    private static final long[] CONTENT = {Ck.CKA_CLASS, Ck.CKA_LABEL, Ck.CKA_CHECK_VALUE, Ck.CKA_PUBLIC_KEY_INFO};

    private final Hsm hsm;

    KeySearch(Hsm hsm) {
        this.hsm = hsm;
    }

    static Template labelled(String label) {
        return new Template().add(Ck.CKA_LABEL, label.getBytes(StandardCharsets.UTF_8));
    }

    /** The private and secret keys of a label. */
    List<HsmKey> entries(String label) {
        List<HsmKey> found = new ArrayList<>();
        for (ObjectClassType type : ENTRY_CLASSES) {
            found.addAll(find(label, type));
        }
        return found;
    }

    List<HsmKey> find(String label, ObjectClassType type) {
        return find(labelled(label).add(Ck.CKA_CLASS, type.number()));
    }

    /** The private keys of a label, with the versions that a rotation has replaced. */
    List<HsmKey> privateVersions(String label) {
        return find(labelled(label).add(Ck.CKA_CLASS, ObjectClassType.PRIVATE_KEY.number())
                .add(Ck.CKA_STRONGROOM_VERSION, new byte[0]));
    }

    /** The keys that match a program's attributes. */
    List<HsmKey> find(KeyAttributesMap attributes) {
        List<HsmKey> found = find(new Template(attributes));
        if (attributes.get(KeyAttribute.KEY_TYPE) == KeyType.EC) {
            // Ed25519 has a type of its own in PKCS#11.
            Template edwards = new Template(attributes);
            edwards.remove(Ck.CKA_KEY_TYPE);
            found.addAll(find(edwards.add(Ck.CKA_KEY_TYPE, Ck.CKK_EC_EDWARDS)));
        }
        return found;
    }

    private List<HsmKey> find(Template template) {
        long mark = hsm.saveMark();
        List<HsmKey> found = findOnce(template);
        if (!hsm.savedSince(mark)) {
            return found;
        }
        found.addAll(findOnce(template));
        Map<Long, HsmKey> distinct = new LinkedHashMap<>();
        found.forEach(key -> distinct.putIfAbsent(key.getKeyReference(), key));
        return withoutSavedSessionKeys(distinct.values());
    }

    /** While it is saved, a session key stands beside the token key with its content. */
    private List<HsmKey> withoutSavedSessionKeys(Collection<HsmKey> keys) {
        Map<Long, String> contents = new HashMap<>();
        Set<String> ofTokenKeys = new HashSet<>();
        for (HsmKey key : keys) {
            try {
                String content = Arrays.deepToString(hsm.read(key.getKeyReference(), CONTENT));
                contents.put(key.getKeyReference(), content);
                if (key.getKeyReference() >= 0) {
                    ofTokenKeys.add(content);
                }
            } catch (HsmException e) {
                if (!Ck.isInvalidHandle(e.status())) {
                    throw e;
                }
            }
        }
        List<HsmKey> kept = new ArrayList<>(keys);
        kept.removeIf(key -> !contents.containsKey(key.getKeyReference())
                || key.getKeyReference() < 0 && ofTokenKeys.contains(contents.get(key.getKeyReference())));
        return kept;
    }

    /** Passes over certificates and data objects, which may have a key's label or id. */
    private List<HsmKey> findOnce(Template template) {
        List<HsmKey> found = new ArrayList<>();
        for (long handle : hsm.find(template)) {
            HsmKey key = Keys.lookUp(hsm, handle);
            if (key != null) {
                found.add(key);
            }
        }
        return found;
    }

    /** The labels that exactly one private or secret key has. */
    Set<String> uniqueLabels() {
        long mark = hsm.saveMark();
        Map<String, Integer> counts = countLabels();
        boolean overlappedSave = hsm.savedSince(mark);
        if (overlappedSave) {
            countLabels().forEach((label, count) -> counts.merge(label, count, Math::max));
        }
        counts.remove("");
        counts.entrySet().removeIf(it -> it.getValue() > 1 && !(overlappedSave && entries(it.getKey()).size() == 1));
        return counts.keySet();
    }

    private Map<String, Integer> countLabels() {
        Map<String, Integer> counts = new HashMap<>();
        for (ObjectClassType type : ENTRY_CLASSES) {
            for (byte[] label : hsm.values(new Template().add(Ck.CKA_CLASS, type.number()), Ck.CKA_LABEL)) {
                counts.merge(new String(label, StandardCharsets.UTF_8), 1, Integer::sum);
            }
        }
        return counts;
    }
}
