package com.amazonaws.cloudhsm.jce.jni;

import java.util.Objects;

/** A way to log in. */
public final class AuthenticationStrategy {
    private final String user;
    private final char[] password;

    private AuthenticationStrategy(String user, char[] password) {
        this.user = user;
        this.password = password;
    }

    /** A name and a password. It keeps a copy of the password until the login. */
    public static AuthenticationStrategy createUsernamePasswordStrategy(
            UserType type, String user, char[] password) {
        Objects.requireNonNull(type, "type");
        return new AuthenticationStrategy(Objects.requireNonNull(user, "user"), password.clone());
    }

    /** The user's name. */
    public String getUsername() {
        return user;
    }

    /** The password itself, not a copy: the login wipes it. */
    public char[] getPassword() {
        return password;
    }
}
