// The steps for lasting data. A volume is mounted once, where no program sees it, and programs get bind mounts of it. The
// folders that an image declares with VOLUME are on the root disk, unless a volume takes their place.

#include "steps.h"

// Files from Windows and macOS have no owner that means anything here. See src/cli/volume/data-folder.ts.
#define UNOWNED "/.blixard-unowned"

enum { NOT_GROWN = 3 };

// A disk that cannot grow stays usable.
void grow_disk(char **words) {
  const char *reason = grow_file_system(target, words[1]);
  if (reason != NULL && equal(target, ROOT_DISK)) send_event(WORDS("root-not-grown", reason));
  else if (reason != NULL && *words[2] != 0) complain(WORDS(words[2], ": ", reason, "\n")), exit_with(NOT_GROWN);
}

void forbid_hiding(char **words) {
  char inner[PATH_MAX];
  bool is_attached = is_mount(target) && is_same_device(target, words[1]);
  if (is_attached != equal(words[2], "detach") || !follow(root, words[3], inner, target) || !is_mount(inner)) return;
  if (!is_attached || !equal(inner, target)) refuse(WORDS(equal(inner, target) ? words[5] : words[4]));
}

// A program would go on with the hidden files, and its writes would miss the volume. Later calls also notice changes.
static void require_unused(const char *path, const char *disk, const char *time) {
  run_or_refuse(WORDS("sh", "/bin/mounts", time, root, target, path, disk));
}

// Sets the folder whose files a new volume gets: the one that it hides, or else that of the image. Without either, it
// returns false, and sets an empty folder of the program's user.
static bool find_original(char original[static PATH_MAX]) {
  follow(exists(target) && !is_on_mounted_files(target) ? root : bare_root(), after(target, root), original, "");
  if (is_folder(original)) return true;
  struct user owner = find_owner();
  make_path(join(original, PATH_MAX, WORDS("/run/empty")), S_IFDIR);
  return must(sys(chown, original, owner.id, owner.group)), false;
}

// A new folder gets the files, the owner and the mode of the original. After a crash, a partial copy begins again, and a
// complete one is moved into place. A file system is new while it has nothing but an empty lost+found.
static void fill(const char *folder, char **words) {
  char original[PATH_MAX], partial[PATH_MAX], complete[PATH_MAX], lost[PATH_MAX], mark[PATH_MAX], from[PATH_MAX], to[PATH_MAX];
  bool has_original = find_original(original), is_new = !exists(folder);
  if (is_new) make_path(folder, S_IFDIR), sys(rmdir, JOIN(lost, words[1], "/lost+found"));
  JOIN(complete, folder, "/.blixard-complete");
  remove_tree(JOIN(partial, folder, "/.blixard-partial"));
  long count = count_entries(folder);
  is_new |= count_entries(JOIN(lost, folder, "/lost+found")) == 0 && count == 1;
  // The volume may also have been new a moment ago, when another program got it.
  JOIN(mark, words[1], ".was-new");
  if (is_new) create_text(mark, "");
  if (is_new || (count == 0 && exists(mark) && (guest == NULL || !guest->is_ready))) report_new_data();
  if (is_new || (count == 0 && has_original && equal(words[4], "empty"))) {
    copy_tree(original, partial, words[6]);
    if (equal(words[5], "running")) require_unused(words[0], words[1], "after-copy");
    must(sys(rename, partial, complete));
  }
  if (!exists(target) && (make_path(target, S_IFDIR), sys(access, target, W_OK) == 0)) copy_owner(original, target);
  struct directory entries;
  if (open_directory(&entries, complete), entries.file < 0) return;
  sys(rmdir, lost);
  for (const char *entry; (entry = next_name(&entries)) != NULL;)
    must(sys(rename, JOIN(from, complete, "/", entry), JOIN(to, folder, "/", entry)));
  copy_owner(complete, folder);
  must(sys(rmdir, complete));
  must(sys(syncfs, entries.file));
  close_file(&entries.file);
}

void mount_volume(char **words) {
  const char *path = words[0], *disk = words[1], *place = after(target, root);
  char mark[PATH_MAX];
  RESOLVE(source, disk, words[2]);
  // A program that has yet to join the guest gets the volume with its root.
  if (!is_mount(root) || (is_mount(target) && is_same_file(source, target))) return;
  // The node refuses the same paths (SYSTEM_PATH in src/model/vm/vm-disk.ts), but does not know the image's links.
  if (is_system_path(place) || equal(place, "/etc"))
    refuse(WORDS(path, " leads to ", *place == 0 ? "/" : place, ", which the guest itself needs. Choose another path"));
  if (is_mount(target) && !is_same_device(target, ROOT_DISK))
    refuse(WORDS(path, " is the same folder as that of another mount. Choose another path"));
  bool is_file = exists(source) && !is_folder(source);
  if (exists(target) && is_folder(target) == is_file)
    refuse(WORDS(path, is_file ? " is a folder" : " is not a folder", ". Choose another path"));
  // Programs get new roots at the same time, and one must not delete the other's partial copy. No program sees this folder.
  int lock = must(open_file("/run", O_RDONLY));
  must(sys(flock, lock, LOCK_EX));
  if (equal(words[5], "running")) require_unused(path, disk, "before-copy");
  if (!is_file) fill(source, words);
  if (exists(JOIN(mark, disk, UNOWNED)) && !equal(words[4], "held")) {
    give_files(disk, "", target);
    sys(sync);
    must(sys(unlink, mark));
  }
  close_file(&lock);
  bind_mount(source, equal(words[3], "ro"));
}

// The guest mounts other file systems there.
static bool is_unkept(const char *place) {
  return is_system_path(place) || is_within(place, "/run");
}

// Whether the folder, which is resolved in `base`, is within one of the declared paths.
static bool is_declared(const char *base, const char *folder, char **declared) {
  for (; *declared != NULL; declared++) {
    RESOLVE(other, base, *declared);
    if (is_within(folder, other)) return true;
  }
  return false;
}

void keep_folder(char **words) {
  char partial[PATH_MAX];
  RESOLVE(on_root_disk, ROOT_DISK, words[0]);
  const char *kept = is_declared(ROOT_DISK, on_root_disk, words + 3) ? on_root_disk : words[1];
  if (is_unkept(after(target, root))) return;
  make_path(target, S_IFDIR);
  if (equal(words[2], "over-files") && (is_mount(target) || !is_on_mounted_files(target))) return;
  if (!exists(kept)) {
    report_new_data();
    copy_tree(target, JOIN(partial, kept, ".partial"), words[0]);
    must(sys(rename, partial, kept));
  }
  if (!is_same_file(kept, target)) bind_mount(kept, false);
}

// The copy replaces the new image's files, as a volume of Docker would.
void carry_folder(char **words) {
  char aside[PATH_MAX];
  RESOLVE(from, "/former", words[1]);
  if (!is_folder(from) || (is_unkept(after(target, root)) && !is_within(words[0], "/.blixard"))) return;
  if (is_declared(root, target, words + 3)) return copy_tree(from, target, words[1]);
  if (*words[2] == 0) return;
  copy_tree(from, JOIN(aside, root, words[2], after(target, root)), words[1]);
  complain(WORDS("blixard-work: note: ", words[1], "\n"));
}
