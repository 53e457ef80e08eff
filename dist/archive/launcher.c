/* Starts a program of the relocatable archive with the archive's own dynamic loader and libraries.
 *
 *   bin/NAME (this launcher) --maps and enters--> lib/ld-linux-x86-64.so.2 --loads--> libexec/NAME and lib/
 *
 * An ELF file names its loader by an absolute path, so the kernel cannot start libexec/NAME from an arbitrary
 * directory. The launcher is linked statically, and maps the loader into its own process instead of executing it. For
 * the kernel, the process therefore remains bin/NAME: /proc/self/exe can be executed again, and ps and pgrep show the
 * name and arguments that the user typed. The library path is an argument of the loader, so children cannot inherit it.
 *
 * The initial stack is specified in the System V ABI for x86-64, section 3.4, and the arguments in ld.so(8). */
#include <alloca.h>
#include <elf.h>
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define LOADER_NAME "ld-linux-x86-64.so.2"
#define PAGE_BYTES 4096u
#define SEGMENTS_MAX 16
/* The exit code with which a dynamic loader reports that it cannot start a program. */
#define EXIT_UNLOADABLE 127

/* The first bytes of the loader's file. The program headers directly follow the ELF header. */
struct headers {
    Elf64_Ehdr file;
    Elf64_Phdr segments[SEGMENTS_MAX];
};

static uint64_t round_down_to_page(uint64_t address)
{
    return address & ~(uint64_t)(PAGE_BYTES - 1);
}

/* Writes the directory of the archive to `root`, and returns the name of this executable, which is stored there too. */
static const char *find_root(char root[PATH_MAX])
{
    const ssize_t len = readlink("/proc/self/exe", root, PATH_MAX - 1);
    if (len < 0)
        err(EXIT_UNLOADABLE, "/proc must be mounted: cannot read /proc/self/exe");
    root[len] = '\0';
    char *name = strrchr(root, '/');
    *name++ = '\0';
    char *bin = strrchr(root, '/');
    *(bin == NULL ? root : bin) = '\0';
    /* The loader would split the library path at these characters, or expand a variable in it. */
    if (strpbrk(root, ":;$") != NULL)
        errx(EXIT_UNLOADABLE, "cannot run from %s, because the path contains ':', ';' or '$'. Move the directory",
             root);
    return name;
}

static void join_path(char path[PATH_MAX], const char *root, const char *directory, const char *name)
{
    if (snprintf(path, PATH_MAX, "%s/%s/%s", root, directory, name) >= PATH_MAX)
        errx(EXIT_UNLOADABLE, "cannot run from %s, because the path is too long. Move the directory", root);
    if (access(path, F_OK) != 0)
        err(EXIT_UNLOADABLE, "keep the archive's directory complete, and link to a program instead of copying it: %s",
            path);
}

/* Returns the size of the loader in memory, or 0 if the file is not a complete shared object. */
static uint64_t read_headers(int fd, struct headers *headers)
{
    struct stat status;
    uint64_t size = 0;
    if (fstat(fd, &status) != 0 || read(fd, headers, sizeof *headers) != sizeof *headers ||
        memcmp(headers->file.e_ident, ELFMAG, SELFMAG) != 0 || headers->file.e_phoff != sizeof headers->file ||
        headers->file.e_phnum > SEGMENTS_MAX)
        return 0;
    for (const Elf64_Phdr *segment = headers->segments; segment < headers->segments + headers->file.e_phnum;
         segment++) {
        if (segment->p_offset + segment->p_filesz > (uint64_t)status.st_size)
            return 0;
        if (segment->p_type == PT_LOAD) /* These segments are sorted by address. */
            size = segment->p_vaddr + segment->p_memsz;
    }
    return size;
}

/* Maps the part of a segment that is stored in the file. If a .bss follows, clears the rest of the last page, as
 * the kernel does: the loader allocates from that page, and expects zeros. */
static int map_segment(int fd, char *base, const Elf64_Phdr *segment)
{
    const int protection = (segment->p_flags & PF_R ? PROT_READ : 0) | (segment->p_flags & PF_W ? PROT_WRITE : 0) |
                           (segment->p_flags & PF_X ? PROT_EXEC : 0);
    const uint64_t start = round_down_to_page(segment->p_vaddr), end = segment->p_vaddr + segment->p_filesz;
    if (mmap(base + start, end - start, protection, MAP_PRIVATE | MAP_FIXED, fd,
             (off_t)round_down_to_page(segment->p_offset)) == MAP_FAILED)
        return -1;
    if (segment->p_memsz > segment->p_filesz)
        memset(base + end, 0, round_down_to_page(end + PAGE_BYTES - 1) - end);
    return 0;
}

/* Maps the loader as the kernel would, and returns its address. */
static char *map_loader(const char *path, struct headers *headers)
{
    const int fd = open(path, O_RDONLY);
    if (fd < 0)
        err(EXIT_UNLOADABLE, "cannot open %s", path);
    const uint64_t size = read_headers(fd, headers);
    if (size == 0)
        errx(EXIT_UNLOADABLE, "%s is damaged. Unpack the archive again", path);
    char *base = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (size_t i = 0; i < headers->file.e_phnum; i++)
        if (base == MAP_FAILED ||
            (headers->segments[i].p_type == PT_LOAD && map_segment(fd, base, &headers->segments[i]) != 0))
            err(EXIT_UNLOADABLE, "cannot map %s", path);
    (void)close(fd);
    return base;
}

/* Makes the auxiliary vector describe the loader instead of the launcher. Returns the address after its last entry. */
static char *update_auxiliary_vector(char **environment, const char *base, const Elf64_Ehdr *file)
{
    while (*environment != NULL)
        environment++;
    Elf64_auxv_t *entry = (Elf64_auxv_t *)(environment + 1);
    for (; entry->a_type != AT_NULL; entry++) {
        if (entry->a_type == AT_PHDR)
            entry->a_un.a_val = (uintptr_t)base + file->e_phoff;
        else if (entry->a_type == AT_PHNUM)
            entry->a_un.a_val = file->e_phnum;
        else if (entry->a_type == AT_ENTRY)
            entry->a_un.a_val = (uintptr_t)base + file->e_entry;
    }
    return (char *)(entry + 1);
}

int main(int argc, char **argv)
{
    char root[PATH_MAX], loader[PATH_MAX], libraries[PATH_MAX], program[PATH_MAX];
    struct headers headers;
    if (argc == 0)
        return EXIT_UNLOADABLE;
    const char *name = find_root(root);
    join_path(program, root, "libexec", name);
    join_path(libraries, root, "lib", "");
    join_path(loader, root, "lib", LOADER_NAME);
    const char *base = map_loader(loader, &headers);

    /* The new stack has the argument count and the loader's arguments, followed by a copy of the remaining arguments,
     * the environment and the auxiliary vector. This frame is never left, so its strings stay valid. */
    const char *arguments[] = {loader, "--library-path", libraries, "--argv0", argv[0], program};
    const size_t n_copied =
        (size_t)(update_auxiliary_vector(argv + argc + 1, base, &headers.file) - (char *)(argv + 1));
    uint64_t *stack =
        alloca(sizeof *stack + sizeof arguments + n_copied); /* Aligned to 16 bytes, as the ABI requires. */
    stack[0] = sizeof arguments / sizeof *arguments + (size_t)argc - 1;
    memcpy(mempcpy(stack + 1, arguments, sizeof arguments), argv + 1, n_copied);
    __asm__ volatile("mov %0, %%rsp; jmp *%1" : : "r"(stack), "r"(base + headers.file.e_entry) : "memory");
    __builtin_unreachable();
}
