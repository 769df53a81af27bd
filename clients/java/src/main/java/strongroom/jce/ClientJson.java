package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmCluster;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmLoggingConfig;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmProviderConfig;
import com.amazonaws.cloudhsm.jce.provider.OptionalParameters;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/**
 * A program's own configuration in the format of {@code client.json}: so the native half reads, checks and refuses both
 * alike.
 */
final class ClientJson {
    private ClientJson() {}

    static String of(CloudHsmProviderConfig config) {
        CloudHsmCluster cluster = config.getCluster();
        Object available = cluster.getOption(OptionalParameters.KEY_AVAILABILITY_CHECK);
        Map<String, Object> options = object(
                "validate_key_at_init", cluster.getOption(OptionalParameters.VALIDATE_KEY_AT_INIT),
                "disable_key_availability_check", available instanceof Boolean on ? (Object) !on : available,
                "enable_clear_key_extraction_in_software",
                cluster.getOption(OptionalParameters.CLEAR_KEY_EXTRACTION_IN_SOFTWARE));
        List<Object> servers = cluster.getServers().stream()
                .map(server -> (Object) object("hostname", server.getHostIP(), "port", server.getPort()))
                .toList();
        Map<String, Object> described = object(
                "hsm_ca_file", cluster.getHsmCAFilePath(), "servers", servers, "options", options);
        CloudHsmLoggingConfig log = config.getCloudHsmLogging();
        return text(object(
                "clusters", List.of(object("cluster", described)),
                "logging", log == null ? null : object("log_type", log.getLogType(), "log_file", log.getLogFile(),
                        "log_level", log.getLogLevel(), "log_interval", log.getLogInterval())));
    }

    /** Names and values in turn; null values are left out. */
    private static Map<String, Object> object(Object... pairs) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (int at = 0; at < pairs.length; at += 2) {
            if (pairs[at + 1] != null) {
                object.put((String) pairs[at], pairs[at + 1]);
            }
        }
        return object;
    }

    private static String text(Object value) {
        if (value instanceof Map<?, ?> object) {
            return object.entrySet().stream()
                    .map(entry -> text(entry.getKey()) + ":" + text(entry.getValue()))
                    .collect(Collectors.joining(",", "{", "}"));
        } else if (value instanceof List<?> list) {
            return list.stream().map(ClientJson::text).collect(Collectors.joining(",", "[", "]"));
        } else if (value instanceof Boolean || value instanceof Number) {
            return value.toString();
        }
        StringBuilder quoted = new StringBuilder("\"");
        for (char c : value.toString().toCharArray()) {
            boolean plain = c >= ' ' && c != '"' && c != '\\';
            quoted.append(plain ? String.valueOf(c) : String.format("\\u%04x", (int) c));
        }
        return quoted.append('"').toString();
    }
}
