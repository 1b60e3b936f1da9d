#include "host/revisions/config_change.h"

#include <fmt/core.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <thread>

#include "base/counted.h"
#include "base/data_level.h"
#include "base/join.h"
#include "base/log.h"
#include "codec/json/read.h"
#include "core/settings/document.h"
#include "core/settings/parse.h"
#include "core/settings/secrets.h"
#include "core/settings/sections.h"
#include "core/settings/tree.h"
#include "core/settings/unsafe.h"
#include "host/helper/durable_file.h"
#include "host/inventory/inventory.h"
#include "host/revisions/file_history.h"
#include "host/revisions/found_config.h"
#include "host/revisions/refusal.h"
#include "host/revisions/rollback_check.h"
#include "host/revisions/rollback_target.h"
#include "host/revisions/running_node.h"
#include "host/revisions/stored_credentials.h"
#include "host/revisions/version_change.h"
#include "io/api_client.h"
#include "io/appliance_paths.h"
#include "io/clock.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "io/config_places.h"
#include "port/files.h"
#include "service/admin/access_api.h"
#include "service/admin/text_table.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr Duration kLockWait = 2s;           // short: a confirmation must not apply to a change that ends long after it
constexpr Duration kChangeLockWait = 4min;   // simultaneous changes take turns
constexpr Duration kRevertLockWait = 20min;  // a restart under way may take as long as a recovery does
constexpr Duration kReloadMax = 30s;
constexpr ErrorCode kReloadRefused{"config.reload_refused"};

// A file that the node has never used, such as an invalid one, is no revision to return to. A copy keeps its bytes.
constexpr const char* kReplacedFile = "/revisions/replaced";

/// Gives `to` the content of `from`, or removes it if `from` does not exist.
Result<> copy_or_remove(const std::string& from, const std::string& to) {
  PH_ASSIGN(const auto bytes, read_if_present(from, 4 * settings::kDocumentMax));
  return bytes ? replace_file(to, *bytes, rights_of(from)) : remove_file(to);
}

HelperAnswer failure(const Error& error) {
  const bool locked = error.code == revision_errors::locked;
  return {locked ? kOtherPending : kFailed, error.to_string(), {{"schema", 1}, {"error", error.to_string()}}};
}

/// Parses the text and checks the files that it names. All errors and warnings go to `diagnostics`.
std::optional<settings::Settings> check(const std::string& text, const std::string& directory, FileSet& files,
                                        std::string& diagnostics, bool may_be_unsafe = false) {
  settings::Outcome outcome = check_with_files(text, io::host_name(), directory, files);
  if (may_be_unsafe) settings::tolerate_unsafe(outcome);
  settings::Diagnostics marks;  // the output of a node has marks, which must not become the secrets
  settings::Value tree = settings::read_tree(text);
  settings::restore_secrets(tree, {}, marks);
  for (settings::Diagnostic& mark : marks.take()) outcome.diagnostics.push_back(std::move(mark));
  std::ranges::stable_sort(outcome.diagnostics, {}, &settings::Diagnostic::place);
  diagnostics = outcome.to_string("posthouse.toml");
  if (outcome.errors() > 0) return std::nullopt;
  const std::string used = io::with_stored_keys(text);
  if (used == text) return std::move(outcome.settings);
  diagnostics +=
      "only the node settings of posthouse.toml apply; `posthouse config history` lists the cluster settings\n";
  return settings_in(text);
}

/// Returns the text with the secrets of `current` for its marks. A text with errors stays as it is, for check().
std::string with_secrets(const std::string& text, const std::string& current) {
  settings::Diagnostics marks, errors;
  settings::Value tree = settings::read_document(text, errors);
  settings::use_current_names(tree, errors);
  settings::restore_secrets(tree, {}, marks);
  settings::restore_secrets(tree, settings::read_tree(current), errors);
  if (marks.errors() == 0 || !settings::parse_tree(tree, io::host_name(), std::move(errors)).settings) return text;
  return settings::write_tree(std::move(tree));
}

/// Returns true if the node uses this text of posthouse.toml, which is not that of the current revision.
bool node_uses(const std::string& text, const RevisionLog& log) {
  const auto edited = settings_in(text);
  if (!edited || log.current() == 0) return edited.has_value();  // the first configuration replaces none
  const auto node = find_node({text, log.text(log.current()).value_or(std::string())});
  return node && node->uses(*edited);
}

/// Returns the revision with this text of posthouse.toml: an edit that the node does not use, else the current one.
uint64_t revision_in_file(const std::string& text, const RevisionLog& log) {
  for (const Revision& r : log.revisions())
    if (r.state == RevisionState::unused && r.number > log.current() && log.text(r.number) == text) return r.number;
  return log.current();
}

/// Returns the latest revision that `version` reads, among `held` and those that the node has used; `held` if there is
/// none.
uint64_t revision_for(const std::string& version, uint64_t held, const RevisionLog& log) {
  uint64_t chosen = held;
  for (const Revision& r : log.revisions())
    if ((r.state == RevisionState::applied || r.number == held) && !is_older(version, r.readable_from))
      chosen = r.number;
  return chosen;
}

std::vector<std::string> names_of(const FileSet& files) {
  std::vector<std::string> out;
  for (const auto& [name, bytes] : files) out.push_back(name);
  return out;
}

/// Returns `origin` of the history's JSON. Programs compare it, and know a restore and a plan of the fleet as "apply".
/// The stored text is in `detail`.
std::string origin_field(const Revision& revision) {
  return revision.origin == kRestoreOrigin || revision.origin == kPlanOrigin ? "apply" : revision.origin;
}

/// Removed users who outlast a revert become a revision of their own, so that `--restore-credentials` can undo it.
Result<> record_kept_removals(RevisionLog& log, const RollbackTarget& target, const std::string& directory,
                              const std::string& version) {
  if (target.withheld.empty()) return {};
  PH_ASSIGN(const uint64_t number,
            log.add(target.text, {.applied_at = io::wall_now(),
                                  .version = version,
                                  .origin = "removals from " + join_texts(names_of(target.withheld)),
                                  .state = RevisionState::applied}));
  PH_TRY(record_written_files(log, number, directory, target.withheld));
  log.set_current(number);
  return log.save();
}

/// Returns a warning for each new file that has no effect, and for each revocation list that no longer has one.
std::string unused_file_warnings(const std::string& before, const std::string& after, const FileSet& files,
                                 const std::string& directory) {
  const std::vector<ConfigFile> old = config_files(before, directory), named = possible_files(after, directory);
  std::string out;
  for (const auto& [name, bytes] : files)
    if (bytes && std::ranges::count(named, name, &ConfigFile::name) == 0)
      out += fmt::format("warning: {} has no effect until the configuration names it\n", name);
  for (const ConfigFile& file : old)
    if (file.kind == ConfigFile::Kind::revocations && !file.implied &&
        std::ranges::count(named, file.key, &ConfigFile::key) < std::ranges::count(old, file.key, &ConfigFile::key) &&
        std::ranges::count(named, file.path, &ConfigFile::path) < std::ranges::count(old, file.path, &ConfigFile::path))
      out += fmt::format("warning: without {}, the revocations of {} no longer apply\n", file.key, file.path);
  return out;
}

/// Returns the refusal of addresses that a change adds and the machine lacks, which are mostly typing errors; or
/// nothing.
std::string absent_addresses(const std::string& before, const std::string& after) {
  // The same change may give the address to the machine.
  if (io::is_appliance() && settings::sections_of(after, "system") != settings::sections_of(before, "system"))
    return {};
  const auto absent =
      io::added_absent_addresses(settings::parse(before, io::host_name()), settings::parse(after, io::host_name()));
  if (absent.empty()) return {};
  return join_texts(absent, "\n") +
         "\nIf it appears later, as that of a VPN does, repeat the command with --force. The node then waits for it.";
}

/// The running node could open both listeners, but its next start would fail. A clash that the file in use has already
/// must not block a revocation.
std::string added_clashes(const std::string& before, const std::string& after) {
  const auto clashes = [](const std::string& text) {
    return io::clashing_listeners(settings::parse(text, io::host_name()));
  };
  const settings::Outcome found{.diagnostics = clashes(after)};
  return found.diagnostics.empty() || !clashes(before).empty() ? "" : found.to_string("posthouse.toml");
}

json::array to_array(const std::vector<std::string>& from) {
  return json::array(from.begin(), from.end());
}

std::string text_of(const Queue& queue) {
  std::string out = queue.name() + ": ";
  if (queue.empty()) return out + "the node does not run, so its queue is unknown";
  return out + counted(queue.events, "event") + ", " + counted(queue.unread_bytes, "unread byte") +
         (queue.awaits_far ? ", and sent events that await their far acknowledgement" : "");
}

json::array to_array(const std::vector<Queue>& queues) {
  json::array out;
  for (const Queue& q : queues)
    out.push_back(json::object{{"route", q.route},
                               {"target", q.target},
                               {"queued", q.events},
                               {"unread_bytes", q.unread_bytes},
                               {"awaits_far", q.awaits_far}});
  return out;
}

HelperAnswer would_lose(const std::vector<Queue>& queues) {
  std::string text = "refused: unsent events would have no reader\n";
  for (const Queue& q : queues) text += "  " + text_of(q) + "\n";
  text += "Choose for each: --move-queued " + queues.front().name() + "=NEW_TARGET or --drop-queued " +
          queues.front().name();
  return {
      kWouldLose, text, {{"schema", 1}, {"error", "unsent events would have no reader"}, {"queues", to_array(queues)}}};
}

}  // namespace

struct ConfigChange::Change {
  std::string before, after, origin, warnings;
  QueuePlan queues;
  FileSet files;
  std::vector<QueueMove> undone;  // a revert reverses them
};

ConfigChange::ConfigChange(std::string file, std::string version, Service& service, Features table)
    : file_(std::move(file)),
      directory_(config_directory(file_)),
      version_(std::move(version)),
      service_(service),
      features_(table) {}

Result<RevisionLog> ConfigChange::open(Duration wait) const {
  auto log = RevisionLog::open(directory_ + "/revisions", wait, features_);
  if (!log && (log.error().os_error == EROFS || log.error().os_error == EACCES))
    log.error().detail += "; a change needs write access to the directory. Change a mounted file at its source";
  if (log) PH_TRY(record_edited(*log));
  return log;
}

/// Returns an empty text if there is no configuration.
std::string ConfigChange::read_current() const {
  return io::read_config_text(file_).value_or(std::string());
}

/// Stores the configuration as a revision if it was written by other means, so that its text is never lost.
Result<> ConfigChange::record_edited(RevisionLog& log) const {
  const std::string text = read_current();
  if (text.empty() || log.text(log.current()) == text) return {};
  const auto& pending = log.pending();
  if (pending && (log.text(pending->previous) == text || log.text(pending->revision) == text)) return {};
  const bool used = !pending && node_uses(text, log);
  uint64_t number = revision_in_file(text, log);
  if (number == log.current()) {
    const bool first = log.revisions().empty();
    PH_ASSIGN(number, log.add(text, {.applied_at = io::wall_now(),
                                     .version = log.version().empty() ? version_ : log.version(),
                                     .origin = first ? "first configuration" : "file was edited",
                                     .state = RevisionState::unused}));
  } else if (!used) {
    return {};  // it is stored
  }
  if (used) {
    log.set_state(number, RevisionState::applied);
    log.set_current(number);
  }
  return log.save();
}

HelperAnswer ConfigChange::diff(const std::string& given, FileSet files) {
  const std::string text = with_secrets(given, read_current());
  std::string diagnostics;
  const auto fresh = check(text, directory_, files, diagnostics);
  if (!fresh) return refusal(kInvalid, diagnostics);
  const RevisionLog log = RevisionLog::read(directory_ + "/revisions");
  std::string before = read_current();
  if (const auto current = log.text(log.current()); current && *current != before && !node_uses(before, log))
    before = *current;
  const Differences changed = differences_of(before, text);
  auto planned = plan(*fresh, before, {});
  if (!planned) return failure(planned.error());
  std::string out = diagnostics + unused_file_warnings(before, text, files, directory_);
  for (const std::string& key : changed.live) out += key + ": live\n";
  for (const std::string& key : changed.restart) out += key + ": restarts the daemon\n";
  for (const Queue& q : planned->undecided) out += "unsent events without a reader: " + text_of(q) + "\n";
  for (const std::string& name : names_of(files)) out += "file " + name + ": live\n";
  if (changed.none() && files.empty()) out += "no difference\n";
  json::object document{{"schema", 1},
                        {"live", to_array(changed.live)},
                        {"restart", to_array(changed.restart)},
                        {"queues", to_array(planned->undecided)}};
  if (!files.empty()) document["files"] = to_array(names_of(files));
  return {0, out, std::move(document)};
}

HelperAnswer ConfigChange::apply(const std::string& text, const ChangeOptions& options) {
  if (text.find_first_not_of(" \t\r\n") == std::string::npos) return refusal(kInvalid, "the configuration is empty");
  auto log = open(kChangeLockWait);
  if (!log) return failure(log.error());
  return change(*log, with_secrets(text, read_current()), options, "apply");
}

HelperAnswer ConfigChange::apply_files(const ChangeOptions& options) {
  auto log = open(kChangeLockWait);
  if (!log) return failure(log.error());
  HelperAnswer answer = change(*log, read_current(), options, "files " + join_texts(names_of(options.files)));
  if (text_field(answer.document, "state") != "unchanged") return answer;
  // The check has dropped a revocation list, which may have had a new revocation.
  for (const auto& [name, bytes] : options.files)
    if (bytes && read_file(std::filesystem::path(directory_) / name, kNodeFilesMax) != *bytes)
      return refusal(
          kInvalid,
          answer.text +
              "\nSend a list of the same authority with these serials; `posthouse pki revoke --serial` adds one.");
  return answer;
}

Result<> ConfigChange::apply_at_boot(const Bundle& bundle) {
  PH_ASSIGN(RevisionLog log, open(kLockWait));
  if (log.pending()) PH_TRY(take_back(log, RevisionState::reverted, true));
  std::string notes;
  const std::string text = without_removed_admins(bundle.configuration.value_or(read_current()), notes);
  PH_ASSIGN(const uint64_t number, log.add(text, {.applied_at = io::wall_now(),
                                                  .version = version_,
                                                  .origin = "import",
                                                  .state = RevisionState::pending}));
  PH_TRY(record_files(log, number, directory_, bundle.files));
  log.set_pending(PendingChange{number, log.current(), io::wall_now(), {}});
  PH_TRY(log.save());
  PH_TRY(write_file_set(directory_, bundle.files));
  PH_TRY(replace_file(file_, text, rights_of(file_)));
  return keep_revision(log, number);
}

HelperAnswer ConfigChange::rollback(std::optional<uint64_t> revision, const ChangeOptions& options) {
  auto log = open(kChangeLockWait);
  if (!log) return failure(log.error());
  if (!revision) {
    const std::string file = read_current();
    const uint64_t held = revision_in_file(file, *log);
    for (const Revision& r : log->revisions())
      if (r.number < held && r.state == RevisionState::applied) revision = r.number;
    if (const auto used = log->text(log->current()); used && *used != file) revision = log->current();
    if (!revision) return refusal(kFailed, "there is no earlier revision");
  }
  const auto earlier = rollback_target(*log, *revision, directory_, options.restore_credentials);
  if (!earlier) return failure(earlier.error());
  const bool locks_out = !options.confirm && removes_last_key(earlier->text);
  const auto keys = locks_out ? keep_admin_keys() : std::vector<std::string>();
  if (!keys) return failure(keys.error());
  ChangeOptions with_files = options;
  with_files.files = earlier->files;
  if (const auto then = settings_in(earlier->text); then && may_return_to(then->node.data_dir, earlier->text))
    with_files.reverts = true;
  HelperAnswer answer = change(*log, earlier->text, with_files, "rollback to " + std::to_string(*revision));
  if (locks_out && (answer.exit == 0 || !release_admin_keys(*keys)))
    answer.text +=
        "\nThat revision has no valid SSH key, so these stay until `posthouse system remove-key`: " + join_texts(*keys);
  answer.document["kept"] = to_array(earlier->kept);
  if (!earlier->kept.empty())
    answer.text += fmt::format(
        "\nNot rolled back, so that removed credentials stay invalid: {}\n"
        "If they were removed by mistake: posthouse config rollback {} --restore-credentials",
        join_texts(earlier->kept), *revision);
  return answer;
}

HelperAnswer ConfigChange::change(RevisionLog& log, const std::string& text, const ChangeOptions& options,
                                  std::string origin) {
  if (const auto& pending = log.pending())
    return refusal(kOtherPending, fmt::format("revision {} waits for confirmation until {}; confirm or revert it first",
                                              pending->revision, admin::rfc3339(pending->until)));
  const std::string file = read_current();
  if (const uint64_t held = revision_in_file(file, log); options.base && *options.base != held)
    return refusal(kStaleBase, fmt::format("posthouse.toml is revision {}, not {}: another change came between", held,
                                           *options.base));
  Change next{.before = log.text(log.current()).value_or(std::string()), .after = text, .origin = std::move(origin)};
  if (!options.origin.empty()) next.origin = options.origin;
  next.files = options.files;
  // An unsafe file from before the upgrade must not keep a revocation or a new certificate from the node.
  const bool stays =
      settings::node_part(text) == settings::node_part(next.before) &&
      (!options.files.empty() || settings::sections_of(text, "system") != settings::sections_of(next.before, "system"));
  const auto fresh = check(text, directory_, next.files, next.warnings, stays || options.reverts);
  if (!fresh) return refusal(kInvalid, next.warnings);
  if (const std::string clash = options.reverts ? "" : added_clashes(next.before, text); !clash.empty())
    return refusal(kInvalid, next.warnings + clash);
  if (options.refuses_absent_places) {
    const settings::Outcome directories{.diagnostics = io::impossible_directories(text, next.before)};
    if (const std::string absent = directories.to_string("posthouse.toml") + absent_addresses(next.before, text);
        !absent.empty())
      return refusal(kInvalid, next.warnings + absent);
  }
  next.warnings += unused_file_warnings(next.before, text, next.files, directory_);
  next.after = without_removed_admins(text, next.warnings);
  if (next.after == next.before && next.after == file && next.files.empty()) return keep(log, next);
  auto planned = plan(*fresh, next.before, options.queues);
  if (!planned)
    return planned.error().code == queue_errors::bad_decision ? refusal(kInvalid, planned.error().detail)
                                                              : failure(planned.error());
  const auto old = settings_in(next.before);
  if (old && options.move_queued) {
    planned->moves = successors(*old, *fresh);  // also of empty queues, which can get events until the reload
    std::erase_if(planned->undecided, [&](const Queue& q) {
      return std::ranges::any_of(
          planned->moves, [&](const QueueMove& m) { return m.from_route == q.route && m.from_target == q.target; });
    });
  }
  if (!planned->undecided.empty()) return would_lose(planned->undecided);
  next.queues = std::move(*planned);
  next.undone = next.queues.moves;
  if (old && options.return_queued)
    for (const QueueMove& back : successors(*fresh, *old)) next.undone.push_back(back.reversed());
  return activate(log, next, options);
}

/// The file has the current revision. But the node may have read an edit that was undone since, and so lack a deny rule
/// that the file has.
HelperAnswer ConfigChange::keep(const RevisionLog& log, const Change& same) {
  const bool differs = find_node({same.after}) && !node_uses(same.after, log);
  if (const auto used = differs ? use(same.before, same.after) : Result<>(); !used) return failure(used.error());
  return {0,
          fmt::format("{}revision {} is in use {}", same.warnings, log.current(),
                      differs ? "again, instead of an edit of the file" : "already; the configuration stays the same"),
          {{"schema", 1}, {"revision", log.current()}, {"state", differs ? "applied" : "unchanged"}}};
}

/// Finds the queues that lose their reader. The running node reports the waiting events; without it, each target that
/// the change removes may have a queue.
Result<QueuePlan> ConfigChange::plan(const settings::Settings& fresh, const std::string& before,
                                     const QueueDecision& decision) const {
  const auto old = settings_in(before);
  if (!old) return plan_queues({}, decision, fresh);  // there was no configuration
  std::vector<Queue> queues = queues_of(*old);
  if (const auto status = io::ask_api(old->api.socket, {.target = "/api/v5/status"}); status && status->status == 200) {
    PH_ASSIGN(queues, queues_in(status->body));
  }
  remove_read(queues, fresh);
  return plan_queues(queues, decision, fresh);
}

HelperAnswer ConfigChange::activate(RevisionLog& log, const Change& next, const ChangeOptions& options) {
  const uint64_t previous = log.current();
  const Differences changed = differences_of(next.before, next.after);
  const Duration delay = options.confirm.value_or(kStartGuard);
  const WallTime until = io::wall_now() + std::chrono::duration_cast<std::chrono::milliseconds>(delay);
  auto number = log.add(
      next.after,
      {.applied_at = io::wall_now(), .version = version_, .origin = next.origin, .state = RevisionState::pending});
  if (!number) return failure(number.error());
  log.set_pending(PendingChange{*number, previous, until, next.undone});
  log.set_version(version_);
  auto ready = record_files(log, *number, directory_, next.files);
  if (ready && previous == 0) ready = copy_or_remove(file_, directory_ + kReplacedFile);
  if (ready) ready = log.save();
  if (ready) ready = service_.revert_after(*number, delay);
  if (ready) ready = write_queues(std::to_string(*number), next.queues);
  if (ready) ready = write_file_set(directory_, next.files);
  if (ready) ready = replace_file(file_, next.after, rights_of(file_));
  if (!ready) {
    const auto back = take_back(log, RevisionState::failed, true);
    return failure(back ? ready.error() : back.error());
  }
  log.set_current(*number);
  if (const auto used = use(next.before, next.after); !used) {
    const std::string reason = used.error().to_string() + "\n" + service_.last_log();
    const auto back = take_back(log, RevisionState::failed, false);
    if (!back)
      return refusal(kFailed, reason + "\nthe previous revision does not start either: " + back.error().to_string());
    return refusal(kNotStarted, fmt::format("the node did not start with revision {}; revision {} is in use again\n{}",
                                            *number, previous, reason));
  }
  json::object document{{"schema", 1},
                        {"revision", *number},
                        {"previous", previous},
                        {"state", options.confirm ? "pending" : "applied"},
                        {"live", to_array(changed.live)},
                        {"restart", to_array(changed.restart)}};
  if (!next.files.empty()) document["files"] = to_array(names_of(next.files));
  std::string text = next.warnings + fmt::format("revision {} is in use", *number);
  if (!next.files.empty()) text += "; changed in " + directory_ + ": " + join_texts(names_of(next.files));
  if (!changed.restart.empty()) text += "; the daemon was restarted for: " + join_texts(changed.restart);
  if (options.confirm) {
    document["confirm_until"] = admin::rfc3339(until);
    text += fmt::format(
        "\nIt needs confirmation: run `posthouse config confirm` before {}, or it is rolled back to revision {}.",
        admin::rfc3339(until), previous);
  }
  if (const auto saved = options.confirm ? log.save() : keep_revision(log, *number); !saved)
    return failure(saved.error());
  if (!options.confirm) service_.cancel_revert(*number);
  return {0, std::move(text), std::move(document)};
}

/// Makes machine and daemon use posthouse.toml. Error: the daemon did not become ready, or refused to reload.
Result<> ConfigChange::use(const std::string& before, const std::string& after) {
  PH_TRY(service_.apply_system());
  const auto fresh = settings_in(after);
  const auto node = find_node({before, after});
  if (!fresh || !node || node->needs_restart(*fresh)) return service_.restart();
  // A revert can return to the unsafe file from before the upgrade, which only a start accepts.
  if (settings::node_part(after) != settings::node_part(before) && io::parse_config(after).errors() > 0)
    return service_.restart();
  return reload(node->socket, fresh->api.socket);
}

/// Sends SIGHUP and waits for the node's report, which comes at `next_socket` if the change succeeds. A node that does
/// not answer is started.
Result<> ConfigChange::reload(const std::string& socket, const std::string& next_socket) {
  const auto report = [](const std::string& at) -> std::optional<std::pair<uint64_t, std::string>> {
    const auto status = io::ask_api(at, {.target = "/api/v5/status"});
    if (!status || status->status != 200) return std::nullopt;
    const json::value document = parse_json(status->body);
    const json::object* root = document.if_object();
    // A node that waits for room on its disk has no ID yet; it reads its configuration only when it starts.
    if (!root || text_field(*root, "node_id").empty()) return std::nullopt;
    const json::value* part = root->if_contains("configuration");
    if (!part || !part->is_object()) return std::nullopt;
    return std::pair(number_field(part->get_object(), "reloads"), text_field(part->get_object(), "error"));
  };
  const auto before = report(socket);
  if (!before) return service_.restart();
  PH_TRY(service_.reload());
  for (const Instant deadline = io::steady_now() + kReloadMax; io::steady_now() < deadline;) {
    auto now = report(next_socket);
    if (!now && next_socket != socket) now = report(socket);
    if (now && now->first > before->first) {
      if (now->second.empty() || now->second.starts_with(kStillUnsafe.name())) return {};
      return fail(kReloadRefused, now->second);
    }
    std::this_thread::sleep_for(20ms);
  }
  return fail(kReloadRefused, "the node did not reload its configuration in time");
}

/// Restores the revision before the pending one. At boot the daemon does not run yet; the same holds if posthouse.toml
/// was not replaced.
Result<> ConfigChange::take_back(RevisionLog& log, RevisionState state, bool at_boot) {
  const PendingChange pending = *log.pending();
  const std::string now = read_current();
  PH_ASSIGN(const RollbackTarget earlier, revert_target(log, directory_, state == RevisionState::reverted));
  const std::string& previous = earlier.text;
  if (pending.previous != 0 && log.text(pending.previous) != previous)
    PH_TRY(log.replace_text(pending.previous, previous));
  PH_TRY(write_file_set(directory_, earlier.files));
  QueuePlan queues;
  for (const QueueMove& m : pending.moves) queues.moves.push_back(m.reversed());
  PH_TRY(write_queues(std::to_string(pending.revision) + "-reverted", queues));
  if (previous != now && pending.previous != 0) PH_TRY(replace_file(file_, previous, rights_of(file_)));
  if (pending.previous == 0) PH_TRY(copy_or_remove(directory_ + kReplacedFile, file_));
  // The change stays pending until the daemon uses the previous revision: a crash in between repeats this at boot.
  Result<> used;
  // If the node has refused the change, and the file before it was invalid, a restart would only end a healthy node.
  const bool unaffected = state == RevisionState::failed && pending.previous == 0 && find_node({now});
  if (!at_boot && !unaffected && (previous != now || !earlier.files.empty() || !find_node({previous})))
    used = use(now, previous);
  log.set_state(pending.revision, state);
  log.set_current(pending.previous);
  log.set_pending({});
  PH_TRY(log.save());
  if (const auto recorded = record_kept_removals(log, earlier, directory_, version_); !recorded)
    log_error("removals_not_recorded", {{"error", recorded.error().to_string()}});
  log_warn("configuration_reverted", {{"revision", pending.revision},
                                      {"now", pending.previous},
                                      {"access_undone", join_texts(access_differences(now, previous))}});
  service_.cancel_revert(pending.revision);
  return used;
}

bool ConfigChange::pending() const {
  return RevisionLog::read(directory_ + "/revisions").pending().has_value();
}

HelperAnswer ConfigChange::confirm() {
  auto log = open(kLockWait);
  if (!log) return failure(log.error());
  if (!log->pending()) return refusal(kFailed, "no change waits for confirmation");
  const uint64_t number = log->pending()->revision;
  if (const auto saved = keep_revision(*log, number); !saved) return failure(saved.error());
  service_.cancel_revert(number);
  return {
      0, fmt::format("revision {} is confirmed", number), {{"schema", 1}, {"revision", number}, {"state", "applied"}}};
}

/// Returns the events that wait for targets of the pending revision alone. They never prevent a revert, which may be
/// the only way back to the machine.
std::vector<Queue> ConfigChange::stranded_by_revert(const RevisionLog& log, const PendingChange& pending) const {
  const auto earlier = settings_in(log.text(pending.previous).value_or(std::string()));
  auto planned = earlier ? plan(*earlier, read_current(), {}) : QueuePlan();
  if (!planned) return {};
  std::erase_if(planned->undecided, [&](const Queue& q) {
    return q.empty() || std::ranges::any_of(pending.moves, [&](const QueueMove& m) {
             return m.to_route == q.route && m.to_target == q.target;
           });
  });
  return std::move(planned->undecided);
}

HelperAnswer ConfigChange::revert(std::optional<uint64_t> revision) {
  auto log = open(kRevertLockWait);
  if (!log) return failure(log.error());
  const auto& pending = log->pending();
  if (!pending || (revision && *revision != pending->revision)) {
    if (revision) return {0, fmt::format("revision {} does not wait for confirmation", *revision), {{"schema", 1}}};
    return refusal(kFailed, "no change waits for confirmation");
  }
  const uint64_t number = pending->revision, previous = pending->previous;
  const std::string unconfirmed = read_current();
  const std::vector<Queue> stranded = stranded_by_revert(*log, *pending);
  if (const auto back = take_back(*log, RevisionState::reverted, false); !back) return failure(back.error());
  std::string text = fmt::format("revision {} was taken back; revision {} is in use", number, log->current());
  if (const auto undone = access_differences(unconfirmed, read_current()); !undone.empty())
    text += "\nThis undoes its changes of access: " + join_texts(undone);
  if (log->current() != previous)
    text += fmt::format("\nIt keeps the {}. If they were a mistake: posthouse config rollback {} --restore-credentials",
                        log->find(log->current())->origin, previous);
  if (!stranded.empty()) text.append("\n").append(kStrandedHeading);
  for (const Queue& q : stranded) text += "\n  " + text_of(q);
  json::object document{{"schema", 1}, {"revision", log->current()}, {"state", "applied"}, {"reverted", number}};
  document["queues"] = to_array(stranded);
  return {0, std::move(text), std::move(document)};
}

HelperAnswer ConfigChange::boot() {
  if (read_current().empty() && RevisionLog::read(directory_ + "/revisions").revisions().empty())
    return {0, "there is no configuration", {{"schema", 1}}};
  auto log = open(kLockWait);
  if (!log) return failure(log.error());
  std::string text;
  if (log->pending()) {
    text = fmt::format("revision {} was not confirmed and was taken back\n", log->pending()->revision);
    if (const auto back = take_back(*log, RevisionState::reverted, true); !back) return failure(back.error());
  }
  uint64_t held = revision_in_file(read_current(), *log);
  if (log->version() != version_) {
    const uint64_t chosen = revision_for(version_, held, *log);
    if (chosen != held) {
      const auto older = log->text(chosen);
      if (!older) return failure(older.error());
      if (const auto done = replace_file(file_, *older, rights_of(file_)); !done) return failure(done.error());
      text += fmt::format("version {} uses revision {}, because a newer version made revision {}\n", version_, chosen,
                          held);
      log->set_current(chosen);
      held = chosen;
    }
    log->set_version(version_);
    if (const auto saved = log->save(); !saved) return failure(saved.error());
  }
  return {0, text + fmt::format("revision {} is in use", held), {{"schema", 1}, {"revision", held}}};
}

HelperAnswer ConfigChange::preview_boot(const std::string& version) {
  VersionChange next{.version = version, .file = read_current()};
  // A full disk or another change must not prevent a rollback. An edit then stays unknown, and boot() skips it.
  auto locked = open(kLockWait);
  if (locked) correct_fallback_revision(*locked);  // for an edit of the file, which no confirmation has followed
  const RevisionLog log = locked ? std::move(*locked) : RevisionLog::read(directory_ + "/revisions");
  const uint64_t held = log.pending() ? log.pending()->previous : revision_in_file(next.file, log);
  next.revision = revision_for(version, held, log);
  next.next_file = log.text(next.revision).value_or(next.file);
  next.overlay = io::read_position(next.file).value_or(config::Position{}).overlay;
  HelperAnswer answer = effects_of(next, features_);
  add_data_check(next, answer);
  add_access_check(next, log.text(held).value_or(next.file), features_, answer);
  return answer;
}

HelperAnswer ConfigChange::history() {
  RevisionLog log = RevisionLog::read(directory_ + "/revisions");
  const std::string now = read_current();
  const bool used = log.text(log.current()) == now || node_uses(now, log);
  if (const uint64_t number = revision_in_file(now, log); used && !log.pending() && number != log.current()) {
    log.set_state(number, RevisionState::applied);  // as the next change stores it
    log.set_current(number);
  }
  const bool edit_in_use = used && log.text(log.current()) != now;  // it has no revision yet, or replaces a pending one
  admin::TextTable table({"revision", "applied", "version", "state", "origin"});
  json::array rows;
  for (const Revision& r : log.revisions()) {
    const bool current = r.number == log.current() && !edit_in_use;
    table.add({std::to_string(r.number) + (current ? " *" : ""), admin::rfc3339(r.applied_at), r.version,
               std::string(name_of(r.state)), r.origin});
    rows.push_back(json::object{{"revision", r.number},
                                {"applied_at", admin::rfc3339(r.applied_at)},
                                {"version", r.version},
                                {"state", name_of(r.state)},
                                {"origin", origin_field(r)},
                                {"detail", r.origin},
                                {"current", current}});
  }
  std::string text;
  table.print(text, 5);
  json::object document{{"schema", 1}, {"data", std::move(rows)}};
  if (const auto& pending = log.pending()) {
    text +=
        fmt::format("revision {} waits for confirmation until {}\n", pending->revision, admin::rfc3339(pending->until));
    document["confirm_until"] = admin::rfc3339(pending->until);
  }
  if (!now.empty() && used && log.revisions().empty())
    text += "posthouse.toml has no revision yet; the next change stores it as one\n";
  else if (!now.empty() && log.text(log.current()) != now && (used || !log.pending()))
    text +=
        used ? "posthouse.toml was edited since, and the node uses the edit; the next change stores it as a revision\n"
             : "posthouse.toml was edited since, and the node does not use the edit\n";
  return {0, std::move(text), std::move(document)};
}

/// Writes the decisions about queues beside posthouse.toml, where the node reads them when it starts or reloads.
/// Earlier ones must not apply to this change, so the file is removed if there are none.
Result<> ConfigChange::write_queues(std::string_view id, const QueuePlan& queues) const {
  const std::string path = directory_ + "/queues.json";
  if (queues.moves.empty() && queues.drops.empty()) return remove_file(path);
  const std::string unique = fmt::format("{}-{}", id, to_unix_ms(io::wall_now()));  // numbers restart after a reset
  return replace_file(path, queues_document(unique, queues), rights_of(file_));
}

std::string running_version(std::string_view program) {
  std::ifstream release("/usr/lib/os-release");
  std::string id, version;
  for (std::string line; std::getline(release, line);) {
    std::erase(line, '"');
    if (line.starts_with("IMAGE_ID=")) id = line.substr(9);
    if (line.starts_with("IMAGE_VERSION=")) version = line.substr(14);
  }
  return id == "posthouse" && !version.empty() ? version : std::string(program);
}

}  // namespace ph::host
