// ConfigChange: `posthouse config diff | apply | confirm | rollback | history | revert`. Changes posthouse.toml and the
// files beside it, makes the daemon use it, and reverts the change if the daemon does not start with it or if it is not
// confirmed.
//
// Order of steps, so that the machine comes back with a working configuration after a crash at any of them:
//   1. store the text and the files as a new revision; store that it is pending; both durable
//   2. start the timer that takes the change back
//   3. replace the files, then posthouse.toml
//   4. apply [system], then reload or restart the daemon and wait until it is ready
//   5. without --confirm: mark the revision as applied, and stop the timer
// An edit of posthouse.toml by other means becomes the current revision when the node uses it, not before. So the
// revision that returns is always one that the node has used.
// The timer runs in systemd or in a process of its own, and at boot boot() reverts a pending change. So if a change
// ends this process, the daemon or the machine, it is reverted like an unconfirmed one.
//
// Exit codes: 0 done, also while confirmation is pending; 1 failed; 2 invalid; 3 the node did not start with the change
// and runs the previous revision; 4 stale base; 5 another change waits for confirmation; 6 refused, because unsent
// events would have no reader.
#pragma once

#include <optional>
#include <string>

#include "host/helper/helper.h"
#include "host/inventory/file_set.h"
#include "host/revisions/queues.h"
#include "host/revisions/revision_log.h"
#include "host/revisions/service.h"

namespace ph::host {

/// Values of ChangeOptions::origin that the history treats specially.
inline constexpr const char* kRestoreOrigin = "restore";
inline constexpr const char* kPlanOrigin = "fleet plan";

/// Precedes a list of queues without a reader.
inline constexpr const char* kStrandedHeading =
    "These events stay on disk, and are not delivered until their route and target are configured again:";

/// Shortest and longest time for confirmation.
inline constexpr Duration kConfirmMin = 5s, kConfirmMax = std::chrono::hours(24);
/// Time after which an apply that was killed is taken back.
inline constexpr Duration kStartGuard = 20min;

struct ChangeOptions {
  std::optional<uint64_t> base;     // refuse unless this revision is the current one
  std::optional<Duration> confirm;  // take the change back after this time; nullopt: keep it
  QueueDecision queues;
  FileSet files{};                     // change together with the text
  bool restore_credentials = false;    // a rollback also restores removed users and keys
  std::string origin{};                // of apply() and apply_files() in the history, if it is not `config`
  bool refuses_absent_places = false;  // addresses and directories that the text adds; the node would wait for them
  // For changes without an operator at the node; see successors():
  bool move_queued = false;    // in place of `queues`
  bool return_queued = false;  // a revert moves the events that wait for the new targets
  bool reverts = false;  // the text was in use before, so the node decides whether it starts although it is unsafe
};

class ConfigChange {
 public:
  /// `file`: posthouse.toml. `version`: of the running system; see running_version().
  ConfigChange(std::string file, std::string version, Service& service, Features table = features());

  HelperAnswer diff(const std::string& text, FileSet files = {});
  HelperAnswer apply(const std::string& text, const ChangeOptions& options);
  /// Changes only the files of the options.
  HelperAnswer apply_files(const ChangeOptions& options);
  /// Like apply(), before the daemon starts. Reverts a pending change first. Requires that the caller has checked the
  /// bundle. Queues without a reader stay on the disk.
  Result<> apply_at_boot(const Bundle& bundle);
  /// Applies the text and the files of a revision again, as a new revision. Default: the one that was in use before the
  /// current one; the current one if posthouse.toml was edited and the node does not use the edit.
  HelperAnswer rollback(std::optional<uint64_t> revision, const ChangeOptions& options);
  /// Returns true if a change waits for confirmation.
  bool pending() const;
  HelperAnswer confirm();
  HelperAnswer history();
  /// Takes back the pending change, if it is `revision` or no revision is given.
  HelperAnswer revert(std::optional<uint64_t> revision);
  /// Before the daemon starts: reverts a pending change. If the version has changed since the last boot, chooses the
  /// latest revision that this version reads (features.h).
  HelperAnswer boot();
  /// Returns the effects of boot() in another version, as version_change.h and rollback_check.h describe them. Changes
  /// nothing, except that an edit of posthouse.toml becomes a revision.
  HelperAnswer preview_boot(const std::string& version);

 private:
  struct Change;
  Result<RevisionLog> open(Duration wait) const;
  Result<> record_edited(RevisionLog& log) const;
  HelperAnswer change(RevisionLog& log, const std::string& text, const ChangeOptions& options, std::string origin);
  Result<QueuePlan> plan(const settings::Settings& fresh, const std::string& before,
                         const QueueDecision& decision) const;
  std::vector<Queue> stranded_by_revert(const RevisionLog& log, const PendingChange& pending) const;
  HelperAnswer keep(const RevisionLog& log, const Change& same);
  HelperAnswer activate(RevisionLog& log, const Change& change, const ChangeOptions& options);
  Result<> use(const std::string& before, const std::string& after);
  Result<> reload(const std::string& socket, const std::string& next_socket);
  Result<> take_back(RevisionLog& log, RevisionState state, bool at_boot);
  Result<> write_queues(std::string_view id, const QueuePlan& plan) const;
  std::string read_current() const;

  std::string file_, directory_, version_;
  Service& service_;
  Features features_;
};

/// Returns IMAGE_VERSION of the system, or `program` if the system is no image of posthouse.
std::string running_version(std::string_view program);

}  // namespace ph::host
