@ cargo xtask
run_cargo
@@ ksp_config
if is_long_form; then
    export WINEPREFIX=$HOME/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree=;mshtml='
    python3 -m zipfile -e dist/*-windows-x86_64.zip .
    cp strongroom-*-windows-x86_64/*.{dll,exe} .
    # Wine 8 lacks this library of Windows 10.
    x86_64-w64-mingw32-gcc -shared -o bcryptprimitives.dll $ROOT/tests/clients/bcryptprimitives.c -ladvapi32 -lbcrypt
    printf %s "${COMMAND/10.0.1.10/127.0.1.10}" | sed 's/$/\nif errorlevel 1 exit 1/' > commands.bat
    COMMAND='env -u STRONGROOM_CONFIG -u STRONGROOM_DIR wine cmd /c commands.bat' run
    cmp strongroom_ksp.dll wine/drive_c/windows/system32/strongroom_ksp.dll
    grep cluster_key wine/drive_c/ProgramData/Strongroom/client.json
fi
@@ certreq
skip "Microsoft's program, which wine lacks"
@@ signtool
skip "Microsoft's program, which wine lacks"
