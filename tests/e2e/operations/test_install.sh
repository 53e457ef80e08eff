#!/bin/bash
# Tests the installed library: the examples in docs/examples compile through pkg-config, and run. Each header compiles
# alone as C and C++. The exported symbols are exactly the functions of the installed headers, and match the Debian symbols file.
#
#   test_install.sh SOURCE BUILD LAPSED

# shellcheck disable=SC2046 # The output of pkg-config must be split into words.
set -eu
source=$(realpath "$1") build=$(realpath "$2") lapsed=$(realpath "$3")
. "$(dirname "$0")/../../support/logs.sh"
work=$(create_test_directory)
node=
finish() {
    local status=$?
    if [[ -n $node ]]; then kill -9 "$node" 2>/dev/null; wait "$node" 2>/dev/null || true; fi
    remove_test_directory "$status" "$work"
}
trap finish EXIT

DESTDIR=$work meson install -C "$build" --no-rebuild >"$work/install.log" || { cat "$work/install.log"; exit 1; }
pc=$(find "$work" -name lapse.pc)
lib=$(dirname "$(dirname "$pc")")
if nm -D "$lib/liblapse.so" | grep -q __asan_init; then
    echo "built with sanitizers: programs linked by a plain compiler can't use it"
    exit 77
fi
PKG_CONFIG_PATH=$(dirname "$pc")
export PKG_CONFIG_PATH PKG_CONFIG_SYSROOT_DIR=$work LD_LIBRARY_PATH=$lib

# The only installed library is the file that the soname names.
soname=$(objdump -p "$lib/liblapse.so" | awk '$1 == "SONAME" {print $2}')
diff -u <(echo "$lib/$soname") <(find "$work" -type f -name 'liblapse*')

include=$(find "$work" -path '*/include/lapse')
nm -D --defined-only "$lib/liblapse.so" | awk '$3 !~ /^LAPSE_/ {sub(/@.*/, "", $3); print $3}' | sort >"$work/exported"
grep -rhE '^[a-z][a-z_ *]*\blapse_[a-z_]+\(' "$include" | grep -v '^static' | grep -oE '\blapse_[a-z_]+\(' | tr -d '(' | sort >"$work/declared"
grep -oE '^ lapse_[a-z_]+' "$source/debian/liblapse6.symbols" | tr -d ' ' | sort >"$work/packaged"
diff -u "$work/declared" "$work/exported"
diff -u "$work/packaged" "$work/exported"
while read -r name; do
    grep -rqw --include='*.[ch]' "$name" "$source/tests" "$source/docs/examples" || { echo "no test or example uses $name"; exit 1; }
done <"$work/exported"

# Each example is built with the command in its first comment.
for example in "$source"/docs/examples/*.c; do
    cp "$example" "$work"
    (cd "$work" && sh -c "$(sed -n 's/^ \*   cc /cc /p' "$example") -Wall -Wextra -Werror")
done
# The library is also usable from the build directory, and its include path hides no system header.
printf '#include <limits.h>\n#include <lapse_guard.h>\nint main(void) { return lapse_version()[0] == 0 || PATH_MAX == 0; }\n' >"$work/uninstalled.c"
cc "$work/uninstalled.c" -o "$work/uninstalled" \
    $(env -u PKG_CONFIG_SYSROOT_DIR PKG_CONFIG_PATH="$build/meson-uninstalled" pkg-config --cflags --libs lapse)
echo '#include <lapse.h>
#include <lapse_guard.h>
int main() { return lapse_version()[0] == 0; }' >"$work/cxx.cc"
c++ -Wall -Wextra -Werror "$work/cxx.cc" $(pkg-config --cflags --libs lapse) -o "$work/cxx"
"$work/cxx"
for header in "$include"/*.h; do
    echo "#include <lapse/$(basename "$header")>" | cc -Wall -Wextra -Werror -I "${include%/lapse}" -pedantic -std=c99 -fsyntax-only -x c -
    echo "#include <lapse/$(basename "$header")>" | c++ -Wall -Wextra -Werror -I "${include%/lapse}" -fsyntax-only -x c++ -
done

mkdir -m 700 "$work/dev"
exec 9</proc/self/ns/net && flock 9 # Two nodes that start at the same time would choose the same ports.
"$lapsed" --dev --dir "$work/dev" >"$work/node.log" 2>&1 9>&- &
node=$!
until grep -q '^Lapse is ready' "$work/node.log"; do
    kill -0 "$node" || { cat "$work/node.log"; exit 1; }
    sleep 0.05
done
exec 9>&-
# shellcheck source=/dev/null
. "$work/dev/env"
as() {
    local user=$1
    shift
    LAPSE_CERTIFICATE=$work/dev/pki/$user.pem LAPSE_KEY=$work/dev/pki/$user.key "$@"
}
lapse=$(find "$work" -path '*/bin/lapse')
grant=$(as dev1 "$lapse" request --resource db/prod/orders --action read --duration 1h --reason "order 4711 hangs" --output id)
as oncall "$lapse" approve "$grant" >"$work/out"
as proxy1 "$work/watch" 'db/prod/*' 0 >"$work/out"
grep -q "$grant is ACTIVE" "$work/out"
as proxy1 "$work/guard" 'db/prod/*' spiffe://dev.lapse/user/dev1 db/prod/orders read >"$work/out"
grep -q "permitted by $grant" "$work/out"
# That guard has only checked the access, so a revocation cannot verify that it has ended.
as operator "$work/revoke" "$grant" "laptop lost" >"$work/out" 2>&1 && { echo "the revocation did not wait"; exit 1; }
grep -q "NOT ENDED" "$work/out"
as operator "$work/revoke" "$grant" again >"$work/out" 2>&1 && { echo "a grant was revoked twice"; exit 1; }
grep -q FAILED_PRECONDITION "$work/out"
as proxy1 "$work/guard" 'db/prod/*' spiffe://dev.lapse/user/dev1 db/prod/orders read >"$work/out" && { echo "permitted after its end"; exit 1; }
grep -q "denied: NO_GRANT" "$work/out"
"$work/grants" "$work/dev/pki" >"$work/out"
diff -u - "$work/out" <<'END'
deny: DENIED, terminal
cancel: CANCELLED, terminal
approve: ACTIVE
check: ALLOWS
use: ACTIVE
get: 1 use, extended
complete: COMPLETED, terminal
list: 4 grants
END
grant=$(as dev1 "$lapse" request --resource web/reports --action read --duration 1h --reason "order 4711 hangs" --output id)
as oncall "$lapse" approve "$grant" >"$work/out"
as operator "$work/revoke" "$grant" "laptop lost" >"$work/out"
grep -q "$grant is REVOKED" "$work/out"
echo "installed tree works"
