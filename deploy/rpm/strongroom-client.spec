# `cargo xtask dist --all` fills this in, and defines `tree`: the built files, laid out as /usr.
Name: strongroom-client
Version: @VERSION@
Release: 1
Summary: Clients for Strongroom's HSMs
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= @GLIBC@, libgcc
Conflicts: strongroom

%description
The PKCS#11 module, the OpenSSL and JCE providers, and cloudhsm-cli.
It has no servers and no services. The package strongroom has all of it too.

%install
cp -a "%{tree}" "%{buildroot}/usr"

%files
/usr/bin/*
/usr/include/strongroom
/usr/lib/strongroom
/usr/share/java/*
%doc /usr/share/doc/strongroom
