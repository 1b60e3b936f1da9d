// The actions of `posthouse backup` and `posthouse restore`, performed as root: they read and replace the files of the
// configuration, and exchange records with the node.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

#include "base/base64.h"
#include "base/join.h"
#include "base/printable.h"
#include "cli/backup.h"
#include "cli/cli.h"
#include "cli/config.h"
#include "codec/json/read.h"
#include "core/settings/parse.h"
#include "host/archive/archive.h"
#include "host/archive/backup.h"
#include "host/archive/records.h"
#include "host/helper/command.h"
#include "host/helper/stopped_node.h"
#include "host/inventory/admin_keys.h"
#include "host/revisions/cluster_change.h"
#include "host/revisions/found_config.h"
#include "host/revisions/node_service.h"
#include "io/api_client.h"
#include "io/config_file.h"
#include "node/node_id_key.h"
#include "service/admin/access_api.h"
#include "store/chunk/consumer_backup.h"

namespace ph::cli {
namespace {

constexpr Duration kPageTimeout = 60s;

host::HelperAnswer failure_of(int exit, const Error& error) {
  return {exit, error.to_string(), {}};
}

// --- files

host::HelperAnswer read_files(const std::string& config, const host::HelperRequest& request) {
  const auto files = host::read_node_files(config, request.flag("private_keys"));
  if (!files) return failure_of(kFailed, files.error());
  const auto service = host::systemd_service(config);
  host::ConfigChange file(config, PH_VERSION, *service);
  const auto cluster = host::ClusterChange::find(config, file);
  host::HelperAnswer answer{kDone, {}, host::to_json(*files)};
  answer.document["unconfirmed"] = file.pending() || (cluster && cluster->pending());
  return answer;
}

std::vector<host::AdminKey> valid_admin_keys() {
  if (!io::is_appliance()) return {};
  const auto keys = host::AdminKeys::open("");
  return keys ? keys->valid() : std::vector<host::AdminKey>();
}

/// Returns a line for each SSH key that a restore has added, skipped, or kept although the backup lacks it.
std::string merged_keys_text(const host::NodeFiles& backup, const std::vector<host::AdminKey>& before) {
  if (!io::is_appliance()) return {};
  std::vector<std::string> saved;
  if (const auto file = std::ranges::find(backup.machine, "authorized_keys", &host::BackupFile::path);
      file != backup.machine.end())
    for (const std::string& line : host::key_lines(file->bytes)) saved.push_back(host::key_fingerprint(line));
  std::string out;
  for (const host::AdminKey& key : valid_admin_keys()) {
    const std::string name = key.fingerprint + " " + printable(key.comment);
    if (std::erase(saved, key.fingerprint) == 0 && !key.configured)
      out += "\nkept the SSH key " + name + ", which the backup lacks";
    else if (std::ranges::count(before, key.fingerprint, &host::AdminKey::fingerprint) == 0)
      out += "\nadded the SSH key " + name;
  }
  for (const std::string& key : saved) out += "\nskipped the removed key " + key + "; `system add-key` admits it";
  return out;
}

Result<host::NodeFiles> files_in_body(host::HelperRequest& request) {
  PH_ASSIGN(const std::string body, request.body.read_all());
  const boost::json::value document = parse_json(body);
  if (!document.is_object()) return fail(kBackupFailed, "the request is not JSON");
  return host::node_files_of(document.get_object());
}

/// sshd reads its keys only at its start. Open connections, such as that of this restore, outlast its restart.
Result<> use_host_keys(const host::NodeFiles& files) {
  if (io::is_appliance() && std::ranges::any_of(files.machine, host::is_host_key))
    PH_TRY(host::run_checked({"systemctl", "try-restart", "ssh.service"}));
  return {};
}

host::HelperAnswer replace_machine_files(const std::string& config, const std::string& service,
                                         host::HelperRequest& request) {
  const auto files = files_in_body(request);
  if (!files) return failure_of(kInvalid, files.error());
  const auto settings = load_settings(config);
  if (!settings) return {kInvalid, "the configuration is not valid", {}};
  const std::vector<host::AdminKey> keys = valid_admin_keys();
  const auto skipped = host::restore_machine_files(*files, settings->node.data_dir);
  if (!skipped) return failure_of(kFailed, skipped.error());
  if (const auto used = host::service_of(config, service)->apply_system(); !used)
    return failure_of(kFailed, used.error());
  if (const auto used = use_host_keys(*files); !used) return failure_of(kFailed, used.error());
  return {kDone, {}, {{"skipped", printable(join_texts(*skipped))}, {"keys", merged_keys_text(*files, keys)}}};
}

/// Applies the configuration and its files as one revision. `service`: as of systemd_service().
host::HelperAnswer replace_files(const std::string& config, const std::string& service, host::HelperRequest& request) {
  const auto files = files_in_body(request);
  if (!files) return failure_of(kInvalid, files.error());
  host::ChangeOptions options{.origin = host::kRestoreOrigin};
  if (const std::string wrong = read_confirm(request.text("confirm"), options); !wrong.empty())
    return {kInvalid, wrong, {}};
  if (const auto became = host::become_user_of_node(config); !became) return failure_of(kFailed, became.error());
  for (const host::BackupFile& saved : files->files) options.files[saved.path] = saved.bytes;
  options.restore_credentials = true;
  bool temporary = false;
  const settings::Outcome parsed = io::parse_config(files->configuration);
  if (const auto& settings = parsed.settings) {
    // A backup is stored data. So an unsafe file in it starts as it did on its node, with its alarms.
    if (parsed.errors() > 0)
      options.reverts = host::add_found_config(settings->node.data_dir, files->configuration).has_value();
    const auto made = host::make_temporary_certificate(*settings, host::config_directory(config), options.files);
    if (!made) return failure_of(kFailed, made.error());
    temporary = *made;
  }
  const auto node = host::service_of(config, service);
  host::ConfigChange file(config, host::running_version(PH_VERSION), *node);
  host::HelperAnswer answer = file.apply(files->configuration, options);
  if (auto log = host::ClusterChange::find(config, file); answer.exit == kDone && log && !log->shared())
    answer.text += "\n" + log->rollback(0, options).text;  // the backup also replaces the changes of the API
  answer.document["temporary_certificate"] = answer.exit == kDone && temporary;
  return answer;
}

// --- records

/// Sends a request to the node of the configuration. The node answers root and its own user.
Result<std::string> ask_node(const settings::Settings& settings, http::Request request) {
  request.target = std::string(host::kBackupPath) + request.target;
  auto answer = io::ask_api(settings.api.socket, std::move(request), kPageTimeout);
  if (!answer) return std::unexpected(answer.error());
  if (answer->status >= 300) return fail(kBackupFailed, admin::error_text(answer->body));
  return std::move(answer->body);
}

Result<std::string> read_stopped(const std::string& data_dir, const std::string& from) {
  auto page =
      host::read_stopped_store(data_dir, host::kArchiveEntryMax, [&](port::KeyedStore& store) -> Result<std::string> {
        PH_ASSIGN(const host::RecordsPage records, host::read_records(store, from));
        return host::encode(records);
      });
  if (!page) page.error().code = kBackupFailed;
  return page;
}

host::HelperAnswer read_page(const std::string& config, const host::HelperRequest& request) {
  const auto settings = load_settings(config);
  if (!settings) return {kInvalid, "the configuration is not valid", {}};
  const std::string from = request.text("from");
  const auto key = host::key_of_hex(from);
  if (!key) return {kInvalid, "this is not a key", {}};
  auto page = ask_node(*settings, {.target = "?from=" + from});
  if (!page && page.error().code == io::api_errors::unreachable) page = read_stopped(settings->node.data_dir, *key);
  if (!page) return failure_of(kFailed, page.error());
  return {kDone, {}, {{"page", security::base64_encode(*page)}}};
}

host::HelperAnswer keep_page(const std::string& config, host::HelperRequest& request) {
  const auto settings = load_settings(config);
  if (!settings) return {kInvalid, "the configuration is not valid", {}};
  auto records = request.body.read_all();
  if (!records) return failure_of(kInvalid, records.error());
  const std::string number = std::to_string(number_field(request.arguments, "number"));
  const auto kept = ask_node(*settings, {.method = "POST", .target = "/pages/" + number, .body = std::move(*records)});
  if (!kept && kept.error().code == io::api_errors::unreachable)
    return {kFailed, "start the node first, with any configuration: " + kept.error().detail, {}};
  if (!kept && kept.error().code == kBackupFailed)
    return {kFailed, kept.error().detail, {}};  // the caller adds the code
  return kept ? host::HelperAnswer{} : failure_of(kFailed, kept.error());
}

/// Lets the node use the kept pages, and restarts it.
host::HelperAnswer use_pages(const std::string& config, const std::string& service,
                             const host::HelperRequest& request) {
  const auto settings = load_settings(config);
  if (!settings) return {kInvalid, "the configuration is not valid", {}};
  if (request.flag("records"))
    if (const auto used = ask_node(*settings, {.method = "POST", .target = "/restore"}); !used)
      return {kFailed,
              "the configuration is restored, but users, rules and messages are not; repeat the command: " +
                  used.error().to_string(),
              {}};
  const auto done = host::service_of(config, service)->restart();
  if (done) return {};
  return {kFailed, "restart the node to complete the restore; the attempt has failed: " + done.error().to_string(), {}};
}

// --- consumers

Result<std::string> stored_consumers(port::KeyedStore& store) {
  PH_ASSIGN(const auto id, store.get(node::kNodeIdKey));
  return chunk::back_up_consumers(store, NodeId::from_bytes(id.value_or("")).value_or(NodeId{}));
}

host::HelperAnswer read_consumers(const std::string& config) {
  const auto settings = load_settings(config);
  if (!settings) return {kInvalid, "the configuration is not valid", {}};
  auto bytes = ask_node(*settings, {.target = "/consumers"});
  if (!bytes && bytes.error().code == io::api_errors::unreachable)
    bytes = host::read_stopped_store(settings->node.data_dir, host::kArchiveEntryMax, stored_consumers);
  if (!bytes) return failure_of(kFailed, bytes.error());
  return {kDone, {}, {{"consumers", security::base64_encode(*bytes)}}};
}

host::HelperAnswer add_consumers(const std::string& config, host::HelperRequest& request) {
  const auto settings = load_settings(config);
  if (!settings) return {kInvalid, "the configuration is not valid", {}};
  auto bytes = request.body.read_all();
  if (!bytes) return failure_of(kInvalid, bytes.error());
  const auto added = ask_node(*settings, {.method = "POST", .target = "/consumers", .body = std::move(*bytes)});
  if (added) return {};
  const bool stopped = added.error().code == io::api_errors::unreachable;
  return {kFailed, (stopped ? "start the node first, with any configuration: " : "") + added.error().detail, {}};
}

}  // namespace

void add_backup_actions(host::HelperActions& actions, const std::string& service) {
  const std::string config = service.empty() ? kServiceConfiguration : service;
  using host::HelperRequest;
  using host::Progress;
  actions.add("backup.files", 0,
              [config](HelperRequest& request, const Progress&) { return read_files(config, request); });
  actions.add("backup.page", 0,
              [config](HelperRequest& request, const Progress&) { return read_page(config, request); });
  actions.add("backup.consumers", 0, [config](HelperRequest&, const Progress&) { return read_consumers(config); });
  actions.add("restore.consumers", http::kBodyMax,
              [config](HelperRequest& request, const Progress&) { return add_consumers(config, request); });
  actions.add("restore.page", host::kArchiveEntryMax,
              [config](HelperRequest& request, const Progress&) { return keep_page(config, request); });
  actions.add("restore.files", 2 * host::kNodeFilesMax, [config, service](HelperRequest& request, const Progress&) {
    return replace_files(config, service, request);
  });
  actions.add("restore.machine", 2 * host::kNodeFilesMax, [config, service](HelperRequest& request, const Progress&) {
    return replace_machine_files(config, service, request);
  });
  actions.add("restore.records", 0, [config, service](HelperRequest& request, const Progress&) {
    return use_pages(config, service, request);
  });
}

}  // namespace ph::cli
