/* Tests reading the process's memory limits from the kernel's files, using a fake directory tree. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/check.h"
#include "node/shared/heap.h"
#include "node/shared/memory.h"
#include "tests/unit/unit.h"

#define MIB (1024ull * 1024)

static char root[] = "/tmp/lapse-test-memory-XXXXXX";

static void write_file(const char *path, const char *text)
{
    char full[256];
    (void)snprintf(full, sizeof full, "%s/%s", root, path);
    for (char *at = strchr(full + strlen(root) + 1, '/'); at != NULL; at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(full, 0700);
        *at = '/';
    }
    FILE *file = fopen(full, "w");
    CHECK(file != NULL);
    (void)fputs(text, file);
    CHECK(fclose(file) == 0);
}

static void setup(void)
{
    CHECK(mkdtemp(root) != NULL);
    write_file("proc/meminfo", "MemTotal:  8388608 kB\nMemFree: 1 kB\nMemAvailable: 4194304 kB\n");
    write_file("proc/self/statm", "25600 12800 2560 1 0 6400 0\n");
}

static void teardown(void)
{
    char command[sizeof root + 16];
    (void)snprintf(command, sizeof command, "rm -r %s", root);
    expect_eq(system(command), 0);
}

static struct memory_use measure_memory(uint64_t setting)
{
    struct memory memory;
    struct memory_use use;
    memory_open(&memory, root, setting);
    memory_measure(&memory, &use);
    return use;
}

TestSuite(memory, .init = setup, .fini = teardown);

Test(memory, without_other_limits_the_host_memory_applies)
{
    struct memory_use use = measure_memory(0);
    expect_eq(use.max, 8192 * MIB);
    expect_eq(use.used, 4096 * MIB);
}

Test(memory, a_setting_limits_the_memory_of_the_process)
{
    struct memory_use use = measure_memory(100 * MIB);
    expect_eq(use.max, 100 * MIB);
    expect_eq(use.used, 40 * MIB);
    expect_str_eq(use.bound, "limits.memory-bytes");
}

Test(memory, the_tightest_of_all_cgroups_above_counts_without_the_file_cache)
{
    write_file("proc/self/mountinfo",
               "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n");
    write_file("proc/self/cgroup", "0::/pod/node\n");
    write_file("sys/fs/cgroup/pod/node/memory.max", "max\n");
    write_file("sys/fs/cgroup/pod/node/memory.high", "max\n");
    write_file("sys/fs/cgroup/pod/memory.max", "536870912\n");
    write_file("sys/fs/cgroup/pod/memory.current", "419430400\n");
    write_file("sys/fs/cgroup/pod/memory.stat", "anon 1\ninactive_file 104857600\nactive_file 104857600\n");
    struct memory_use use = measure_memory(0);
    expect_eq(use.max, 512 * MIB);
    expect_eq(use.used, 200 * MIB);
    expect(strstr(use.bound, "/pod") != NULL);
    write_file("sys/fs/cgroup/pod/node/memory.max", "268435456\n");
    write_file("sys/fs/cgroup/pod/node/memory.current", "1048576\n");
    expect_eq(measure_memory(0).max, 256 * MIB);
}

Test(memory, the_cgroup_version_1_limit_is_read_inside_a_container)
{
    write_file("proc/self/mountinfo",
               "35 31 0:32 /docker/c1 /sys/fs/cgroup/memory ro,nosuid - cgroup cgroup rw,memory\n"
               "36 31 0:33 /docker/c1 /sys/fs/cgroup/cpu ro,nosuid - cgroup cgroup rw,cpu\n");
    write_file("proc/self/cgroup", "5:cpu:/docker/c1\n4:memory:/docker/c1\n0::/\n");
    write_file("sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456\n");
    write_file("sys/fs/cgroup/memory/memory.usage_in_bytes", "209715200\n");
    write_file("sys/fs/cgroup/memory/memory.stat", "cache 5\ntotal_inactive_file 104857600\ntotal_active_file 0\n");
    struct memory_use use = measure_memory(0);
    expect_eq(use.max, 256 * MIB);
    expect_eq(use.used, 100 * MIB);
    write_file("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
    expect_eq(measure_memory(0).max, 8192 * MIB, "no limit");
}

/* --- malloc itself ------------------------------------------------------------------------------------------------ */

#if defined LAPSE_JEMALLOC /* A sanitizer's allocator releases no memory. */

#define PIECES 65536u
#define PIECE 1024u

static uint64_t own_pages(void)
{
    struct memory memory;
    memory_open(&memory, "", 0);
    return memory_of_process(&memory);
}

Test(heap, freed_memory_is_unused_and_returned_to_the_system)
{
    static void *pieces[PIECES];
    uint64_t resident = own_pages(), used = heap_used(), unused;
    for (size_t i = 0; i < PIECES; i++)
        pieces[i] = memset(mem_alloc(PIECE), 1, PIECE);
    expect_gt(own_pages(), resident + 60 * MIB);
    expect_gt(heap_used(), used + 60 * MIB);
    unused = heap_unused();
    for (size_t i = 0; i < PIECES; i++)
        free(pieces[i]);
    expect_gt(heap_unused(), unused + 60 * MIB);
    expect_lt(heap_used(), used + 8 * MIB);
    heap_trim();
    expect_lt(own_pages(), resident + 8 * MIB);
}

#endif
