# Replaces threads, libuv, the network, clocks and randomness, for the whole-system simulator and for unit tests.
runtime_sources = files(
  'loop.c',
  'network.c',
  'platform.c',
  'scheduler.c',
  'threads.c',
)
list_wraps = files('list_wraps.py')
runtime_wraps = custom_target('runtime wraps', input: [list_wraps, runtime_sources], output: 'wraps.rsp',
  command: [python, '@INPUT0@', '@OUTPUT@', runtime_sources])
runtime_link_args = ['@' + runtime_wraps.full_path()]
# By default, clang links the sanitizer statically, and --wrap would then also redirect the sanitizer's own calls.
if cc.get_id() == 'clang' and get_option('b_sanitize').contains('address')
  runtime_link_args += ['-shared-libasan', '-Wl,-rpath,' + run_command(cc.cmd_array(), '-print-runtime-dir', check: true).stdout().strip()]
endif
runtime_dep = declare_dependency(sources: runtime_wraps, link_args: runtime_link_args, dependencies: [node_dep, client_dep],
  link_whole: static_library('runtime', runtime_sources, files('../../events.c', '../../virtual_disk.c'),
    c_args: '-Wno-unused-parameter', # Replacements and callbacks have given signatures.
    implicit_include_directories: false, dependencies: [node_dep, client_dep]))
