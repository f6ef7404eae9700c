// What a C library would do before `main`: it relocates the program, chooses the canary, and protects both.

#include "agent.h"

#include <elf.h>
#include <sys/mman.h>

enum { PAGE_BYTES = 4096 };

// The linker defines these. Hidden symbols are found relative to the code, so they work before the relocation.
extern char __ehdr_start[] __attribute__((visibility("hidden")));
extern const Elf64_Dyn _DYNAMIC[] __attribute__((visibility("hidden")));

// The compiler uses these two names. The canary lies in the part that becomes read-only.
uintptr_t __stack_chk_guard __attribute__((section(".data.rel.ro")));

_Noreturn void __stack_chk_fail(void) {
  static const char message[] = "The guest agent of Blixard has found that its stack was overwritten.\n";
  sys(write, 2, message, sizeof message - 1);
  __builtin_trap();
}

// The compiler calls this to clear large variables.
void *memset(void *target, int byte, size_t size) {
  void *next = target;
  __asm__ volatile("rep stosb" : "+D"(next), "+c"(size) : "a"(byte) : "memory");
  return target;
}

// These run before there is a canary, or change it.
#define UNPROTECTED __attribute__((no_stack_protector))

UNPROTECTED static void relocate(void) {
  const Elf64_Rela *relocations = NULL;
  size_t bytes = 0;
  for (const Elf64_Dyn *entry = _DYNAMIC; entry->d_tag != DT_NULL; entry++) {
    if (entry->d_tag == DT_RELA) relocations = (const void *)(__ehdr_start + entry->d_un.d_ptr);
    if (entry->d_tag == DT_RELASZ) bytes = entry->d_un.d_val;
  }
  for (size_t index = 0; index < bytes / sizeof *relocations; index++) {
    const Elf64_Rela *relocation = &relocations[index];
    if (ELF64_R_TYPE(relocation->r_info) != R_X86_64_RELATIVE) __builtin_trap();
    *(char **)(__ehdr_start + relocation->r_offset) = __ehdr_start + relocation->r_addend;
  }
}

// The kernel gives each program random bytes. Its list of such values follows the environment.
UNPROTECTED static void choose_canary(char **environment) {
  while (*environment != NULL) environment++;
  const Elf64_auxv_t *entry = (const void *)(environment + 1);
  for (; entry->a_type != AT_RANDOM; entry++)
    if (entry->a_type == AT_NULL) __builtin_trap();
  // The first byte is zero, so that a text can neither reveal the canary nor be copied over it.
  copy((char *)&__stack_chk_guard + 1, (const void *)entry->a_un.a_val, sizeof __stack_chk_guard - 1);
}

static void protect_relocated_data(void) {
  const Elf64_Ehdr *header = (const void *)__ehdr_start;
  const Elf64_Phdr *segments = (const void *)(__ehdr_start + header->e_phoff);
  for (const Elf64_Phdr *segment = segments; segment < segments + header->e_phnum; segment++) {
    if (segment->p_type != PT_GNU_RELRO) continue;
    size_t first = segment->p_vaddr & -PAGE_BYTES, end = (segment->p_vaddr + segment->p_memsz) & -PAGE_BYTES;
    if (sys(mprotect, __ehdr_start + first, end - first, PROT_READ) != 0) __builtin_trap();
  }
}

// The kernel leaves the number of arguments on the stack, followed by the arguments and the environment.
UNPROTECTED __attribute__((used)) static void start(long *stack) {
  char **arguments = (char **)(stack + 1), **environment = arguments + stack[0] + 1;
  relocate();
  choose_canary(environment);
  protect_relocated_data();
  exit_with(dispatch(stack[0], arguments, environment));
}

__asm__(".text\n.globl _start\n_start: mov %rsp, %rdi\n and $-16, %rsp\n call start\n");
