#include "core/agent/source_trust.h"

#include <algorithm>

namespace ph::agent {
namespace {

constexpr uint32_t kSetGroup = 02000, kSticky = 01000, kGroupRead = 0040, kGroupWrite = 0020, kOthersWrite = 0002;
constexpr uint32_t kRead = 4, kReadAndSearch = 5;  // rights of one class of users
constexpr uint32_t kAdmGroup = 4;
// The range from which packages get their groups. Lower ones can have people or web applications: users, www-data.
constexpr uint32_t kServiceGroupMin = 101, kServiceGroupMax = 999;

constexpr std::string_view kLink = "a hard link to another user's file; a copy of the file is accepted";
constexpr std::string_view kPrivate =
    "a private file that another user may have moved there; to deliver it, add its owner to `trusted_owners`";
constexpr std::string_view kPrivateDirectory =
    "in a private directory that other users can rename; to deliver it, add the file's owner to `trusted_owners`";

bool shared(const Rights& directory) {
  return (directory.mode & (kGroupWrite | kOthersWrite)) != 0;
}

/// Whether one group, and not every user, can make entries.
bool shared_by_group(const Rights& directory) {
  return (directory.mode & (kGroupWrite | kOthersWrite)) == kGroupWrite;
}

/// Returns the rights without those of a service's group. The set-group-id bit marks a directory of many producers.
Rights without_service(Rights directory) {
  if (directory.owner == 0 && directory.group >= kServiceGroupMin && directory.group <= kServiceGroupMax &&
      (directory.mode & kSetGroup) == 0)
    directory.mode &= ~kGroupWrite;
  return directory;
}

class Judge {
 public:
  explicit Judge(uint32_t agent) : agent_(agent) {}

  std::string_view file_in(const FilePlace& place, const Rights& file, uint32_t links) const {
    const Rights& directory = place.directory;
    if (shared(directory) || !privileged(directory)) {
      const bool readable = open_to_writers(directory, file, kRead);
      if (links > 1 && (privileged(file) || !readable)) return kLink;
      const bool own = of_producer(directory, file) && (!place.source || belongs(*place.source, directory));
      if (!readable && !own) return kPrivate;
    }
    if (!place.source || !privileged(directory) || in_fixed_place(*place.source, directory)) return {};
    const bool readable = open_to_writers(*place.source, directory, kReadAndSearch) &&
                          (open_to_writers(*place.source, file, kRead) || of_producer(*place.source, file));
    return readable ? std::string_view() : kPrivateDirectory;
  }

  bool is_usual_log(const FilePlace& place, const Rights& file) const {
    if (file.group == kAdmGroup && (file.mode & kGroupRead) != 0) return true;
    if (shared(place.directory) && !privileged(file)) return true;
    return file_in({without_service(place.directory), place.source.transform(without_service)}, file, 1).empty();
  }

 private:
  /// Root and the agent's user keep private files in directories of other users, which can move them from there.
  bool privileged(const Rights& r) const { return r.owner == 0 || r.owner == agent_; }

  /// Returns true if each user that can create entries in `directory` has the `wanted` rights to `entry`.
  static bool open_to_writers(const Rights& directory, const Rights& entry, uint32_t wanted) {
    const bool group = (entry.mode >> 3 & wanted) == wanted, others = (entry.mode & wanted) == wanted;
    if (group && others) return true;
    if (!shared(directory)) return entry.owner == directory.owner;
    return shared_by_group(directory) && group && entry.group == directory.group;
  }

  /// Whether a file's group shows that its owner is one of those that may write to `directory`.
  bool of_producer(const Rights& directory, const Rights& file) const {
    return shared_by_group(directory) && file.group == directory.group && !privileged(file);
  }

  /// Whether all users that can write to `directory`, and so move it from elsewhere, are producers of `source`.
  bool belongs(const Rights& source, const Rights& directory) const {
    if (!shared(source)) return privileged(source) || source.owner == directory.owner;
    return shared_by_group(source) && source.group == directory.group;
  }

  /// Whether only root and the agent's user can rename the subdirectory `directory`, which belongs to one of them. A
  /// directory can be moved to another parent only by a user that may write to it.
  bool in_fixed_place(const Rights& source, const Rights& directory) const {
    return privileged(source) && (!shared(source) || ((source.mode & kSticky) != 0 && !shared(directory)));
  }

  uint32_t agent_;
};

}  // namespace

std::string_view distrust(const FilePlace& place, const Rights& file, uint32_t links, uint32_t agent) {
  const Judge judge(agent);
  const std::string_view reason = judge.file_in(place, file, links);
  if (reason.empty() || reason == kLink) return reason;
  const bool trusted = std::ranges::count(place.trusted_owners, file.owner) > 0;
  return trusted || (place.tailed && links <= 1 && judge.is_usual_log(place, file)) ? std::string_view() : reason;
}

}  // namespace ph::agent
