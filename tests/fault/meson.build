# Tests real clusters under attacks and machine failures. tests/meson.build registers the Python tests.

# A preloaded library that simulates a hung disk.
hung_disk = shared_module('hung-disk', 'hung_disk.c', override_options: ['b_sanitize=none'], dependencies: dependency('dl'))
# A preloaded library that changes the rate of the clocks as a time service does.
slewed_clock = shared_module('slewed-clock', 'slewed_clock.c', override_options: ['b_sanitize=none'], dependencies: dependency('dl'))
# A preloaded library that makes the creation of threads fail.
no_threads = shared_module('no-threads', 'no_threads.c', override_options: ['b_sanitize=none'], dependencies: dependency('dl'))
