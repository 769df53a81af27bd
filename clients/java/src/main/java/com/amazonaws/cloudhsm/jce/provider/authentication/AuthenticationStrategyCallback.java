package com.amazonaws.cloudhsm.jce.provider.authentication;

import com.amazonaws.cloudhsm.jce.jni.AuthenticationStrategy;
import javax.security.auth.callback.Callback;

/** Asks a program how to log in. It may answer a password callback instead. */
public final class AuthenticationStrategyCallback implements Callback {
    private AuthenticationStrategy strategy;

    /** The program's answer. */
    public void setAuthenticationStrategy(AuthenticationStrategy strategy) {
        this.strategy = strategy;
    }

    /** The program's answer, or null. */
    public AuthenticationStrategy getAuthenticationStrategy() {
        return strategy;
    }
}
