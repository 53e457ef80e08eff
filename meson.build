project('lapse', 'c',
  version: '1.0.0~rc.5~dev',
  license: 'Apache-2.0',
  meson_version: '>= 1.0',
  # gnu2x selects C23. The Meson and the GCC of Debian 12, which build its packages, do not accept the name gnu23.
  default_options: ['c_std=gnu2x', 'warning_level=2', 'buildtype=debugoptimized', 'b_ndebug=false'])

cc = meson.get_compiler('c')
add_project_arguments(
  '-D_GNU_SOURCE',
  # Use -iquote, because with -I the directory raft/ would shadow libraft's <raft/uv.h>.
  '-iquote', meson.project_source_root(),
  # The build directory. With an absolute path, ninja would not recognise a generated header, and would use it one build too late.
  '-iquote', '.',
  cc.get_supported_arguments('-Wshadow', '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wvla', '-Wpointer-arith',
    '-Wundef', '-fno-strict-aliasing', '-fstack-protector-strong', '-Wno-missing-field-initializers'),
  language: 'c')
# From GCC 15, an initializer such as {0} otherwise leaves the bytes after a union's initialized member undefined.
add_project_arguments(cc.get_supported_arguments('-fzero-init-padding-bits=all'), language: 'c')
if host_machine.cpu_family() != 'x86_64'
  # Use the signed char and the unfused floating-point operations of x86-64, so that all nodes of a cluster compute the same results.
  add_project_arguments('-fsigned-char', '-ffp-contract=off', language: 'c')
endif
if get_option('buildtype') != 'debug' and get_option('b_sanitize') == 'none'
  add_project_arguments('-D_FORTIFY_SOURCE=2', language: 'c')
endif
if get_option('fuzzer')
  # Add the coverage instrumentation that guides libFuzzer. The macro disables checks that no mutated input could pass.
  add_project_arguments('-fsanitize=fuzzer-no-link', '-DFUZZING_BUILD_MODE_UNSAFE_FOR_PRODUCTION', language: 'c')
endif
# Crash reports name the build ID, which not every compiler adds by default.
add_project_link_arguments('-Wl,-z,relro,-z,now,--build-id', language: 'c')

# With sanitizers (scripts/test --full), optimize only the code that tests use heavily. The rest then compiles in half the time.
busy_options = get_option('b_sanitize') == 'none' ? [] : ['optimization=1']

uv_dep = dependency('libuv')
ssl_dep = dependency('openssl', version: '>= 3.0')
nghttp2_dep = dependency('libnghttp2')
zlib_dep = dependency('zlib')
xxhash_dep = dependency('libxxhash')
cc.has_header('uthash.h', required: true)
utf8proc_dep = dependency('libutf8proc')
urcu_dep = dependency('liburcu-bp')
mhd_dep = dependency('libmicrohttpd')
gnutls_dep = dependency('gnutls') # libmicrohttpd uses GnuTLS for TLS.
jansson_dep = dependency('jansson')
yaml_dep = dependency('yaml-0.1')
inih_dep = dependency('inih')
seccomp_dep = dependency('libseccomp')
curl_dep = dependency('libcurl', version: '>= 7.87')
threads_dep = dependency('threads')
criterion_dep = dependency('criterion', required: get_option('tests'))
# Debian 13 has nanopb's headers in a directory of their own, without a pkg-config file that names it.
nanopb_dep = declare_dependency(dependencies: cc.find_library('protobuf-nanopb'),
  compile_args: cc.has_header('pb.h') ? [] : ['-isystem', '/usr/include/nanopb'])

# Only the node needs these libraries.
if get_option('server')
  # Require exactly this release, because raft/consensus/ relies on undocumented behaviour. debian/control and scripts/lib.sh name it, too.
  # It is linked statically, so that an upgrade of the system cannot replace it.
  raft_dep = dependency('raft', required: false, static: true)
  if not raft_dep.found()
    error('lapsed requires libraft 0.22.1, which is not installed: run scripts/setup, or add -Dserver=false to build only the client')
  endif
  if raft_dep.version() != '0.22.1'
    error('libraft ' + raft_dep.version() + ' is installed, and Lapse was tested with 0.22.1 only: run scripts/setup, add -Dserver=false, or see docs/internals/libraft.md')
  endif
  sqlite_dep = dependency('sqlite3')
  cjose_dep = dependency('cjose', version: '>= 0.6.2')
  # Sanitizers bring their own malloc.
  jemalloc_dep = get_option('b_sanitize') != 'none' ? declare_dependency() : declare_dependency(
    dependencies: dependency('jemalloc', version: '>= 5.2'), compile_args: '-DLAPSE_JEMALLOC')
endif

# Optional features (meson_options.txt). client/integrations/meson.build adds those of the integrations.
systemd_dep = dependency('libsystemd', required: get_option('systemd'))
bench = get_option('bench').require(get_option('server'), error_message: 'the benchmarks require -Dserver=true')
features = {'systemd': systemd_dep.found(), 'bench': bench.allowed()}
tests = get_option('tests').require(criterion_dep.found()).require(get_option('server'), error_message: 'the tests require -Dserver=true')

# The directories, in the order in which they may include one another (docs/ARCHITECTURE.md).
fs = import('fs')
foreach directory : ['base', 'net', 'proto'] + (get_option('server') ? ['store', 'raft', 'node'] : []) + ['client']
  subdir(directory)
endforeach
if features['bench']
  subdir('bench')
endif
if tests.allowed()
  subdir('tests')
endif
summary(features + {'server': get_option('server'), 'tests': tests.allowed()}, section: 'Features', bool_yn: true)
