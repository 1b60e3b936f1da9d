#include "host/update/boot_files.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <filesystem>
#include <utility>

#include "host/helper/descriptor.h"
#include "host/update/disk.h"
#include "host/update/try_counter.h"
#include "host/update/version.h"

namespace ph::update {
namespace {

constexpr std::string_view kPrefix = "posthouse_", kBootable = ".efi", kPartial = ".part";

bool parse_count(std::string_view text, unsigned& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return !text.empty() && error == std::errc() && end == text.data() + text.size();
}

Result<std::vector<std::string>> names_in(const std::string& directory) {
  std::error_code error;
  std::vector<std::string> out;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end; at.increment(error))
    out.push_back(at->path().filename().string());
  if (error) return fail_errno(disk_errors::failed, directory, error.value());
  std::sort(out.begin(), out.end());
  return out;
}

/// Returns the counter that makes U-Boot choose among these files as systemd-boot would.
TryCounter counter_for(std::vector<BootFile> files) {
  const auto trial = std::ranges::find(files, next_version(files), &BootFile::version);
  if (trial == files.end() || trial->tries_left.value_or(0) == 0) return {};
  const unsigned tries = *std::exchange(trial->tries_left, 0U);
  const auto fallback = std::ranges::find(files, next_version(files), &BootFile::version);
  return fallback == trial ? TryCounter{} : TryCounter{trial->name, tries, fallback->name};
}

}  // namespace

std::optional<BootFile> parse_boot_file(const std::string& name) {
  std::string_view text = name;
  if (!text.starts_with(kPrefix) || !text.ends_with(kBootable)) return std::nullopt;
  text = text.substr(kPrefix.size(), text.size() - kPrefix.size() - kBootable.size());
  const size_t plus = text.find('+');
  BootFile file{name, std::string(text.substr(0, plus)), std::nullopt};
  if (!is_version(file.version)) return std::nullopt;
  if (plus == std::string_view::npos) return file;
  text.remove_prefix(plus + 1);
  const size_t dash = text.find('-');
  unsigned left = 0, done = 0;
  if (!parse_count(text.substr(0, dash), left)) return std::nullopt;
  if (dash != std::string_view::npos && !parse_count(text.substr(dash + 1), done)) return std::nullopt;
  file.tries_left = left;
  return file;
}

std::string next_version(const std::vector<BootFile>& files) {
  const auto next = std::max_element(files.begin(), files.end(), [](const BootFile& a, const BootFile& b) {
    if (a.excluded() != b.excluded()) return a.excluded();
    return compare_versions(a.version, b.version) < 0;
  });
  return next == files.end() ? std::string() : next->version;
}

Result<std::vector<BootFile>> BootFiles::list() const {
  PH_ASSIGN(const auto names, names_in(directory_));
  std::vector<BootFile> out;
  for (const std::string& name : names)
    if (auto file = parse_boot_file(name)) out.push_back(std::move(*file));
  if (const auto counter = read_try_counter(directory_))
    for (BootFile& file : out)
      if (file.name == counter->trial) file.tries_left = counter->tries;
  return out;
}

Result<std::optional<BootFile>> BootFiles::find(const std::string& version) const {
  PH_ASSIGN(const auto files, list());
  for (const BootFile& file : files)
    if (file.version == version) return std::optional(file);
  return std::optional<BootFile>();
}

Result<> BootFiles::sync() const {
  const host::Descriptor directory(::open(directory_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  // syncfs also covers the allocation table of FAT.
  if (!directory.open() || ::fsync(directory.get()) != 0 || ::syncfs(directory.get()) != 0)
    return fail_errno(disk_errors::failed, directory_, errno);
  return {};
}

Result<> BootFiles::rename_to(const std::string& version, const std::string& suffix) const {
  PH_ASSIGN(const auto file, find(version));
  if (!file) return fail(disk_errors::failed, "the boot partition holds no version " + version);
  return give_name(directory_ + "/" + file->name, std::string(kPrefix) + version + suffix);
}

/// The counter comes first: a power cut after the rename would otherwise leave a new version that nothing counts.
Result<> BootFiles::give_name(const std::string& from, const std::string& name) const {
  if (const auto before = read_try_counter(directory_)) {
    PH_ASSIGN(const auto names, names_in(directory_));
    std::vector<BootFile> files;
    for (const std::string& present : names)
      if (auto file = parse_boot_file(directory_ + "/" + present == from ? name : present))
        files.push_back(std::move(*file));
    TryCounter after = counter_for(std::move(files));
    if (after.trial == before->trial && after.trial != name) after.tries = before->tries;
    if (after != *before) PH_TRY(write_try_counter(directory_, after));
  }
  const std::string to = directory_ + "/" + name;
  if (from != to && ::rename(from.c_str(), to.c_str()) != 0) return fail_errno(disk_errors::failed, from, errno);
  return sync();
}

Result<> BootFiles::bless(const std::string& version) const {
  return rename_to(version, std::string(kBootable));
}

Result<> BootFiles::arm(const std::string& version) const {
  return rename_to(version, "+" + std::to_string(kTries) + std::string(kBootable));
}

Result<> BootFiles::exclude(const std::string& version) const {
  return rename_to(version, "+0" + std::string(kBootable));
}

std::string BootFiles::partial(const std::string& version) const {
  return directory_ + "/" + std::string(kPrefix) + version + std::string(kPartial);
}

Result<std::string> BootFiles::prepare(const std::string& version, const std::string& running) const {
  const std::string partial = std::string(kPrefix) + version + std::string(kPartial);
  PH_ASSIGN(const auto names, names_in(directory_));
  for (const std::string& name : names) {
    const auto file = parse_boot_file(name);
    const bool stale_part = name.starts_with(kPrefix) && name.ends_with(kPartial) && name != partial;
    if (file ? file->version == running : !stale_part) continue;
    const std::string path = directory_ + "/" + name;
    const bool keep = file && file->version == version;
    if ((keep ? ::rename(path.c_str(), (directory_ + "/" + partial).c_str()) : ::unlink(path.c_str())) != 0)
      return fail_errno(disk_errors::failed, path, errno);
  }
  PH_TRY(sync());
  return directory_ + "/" + partial;
}

Result<> BootFiles::activate(const std::string& version) const {
  PH_TRY(sync());
  return give_name(partial(version),
                   std::string(kPrefix) + version + "+" + std::to_string(kTries) + std::string(kBootable));
}

}  // namespace ph::update
