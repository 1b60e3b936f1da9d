#include "cli/config.h"

#include <fcntl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <memory>
#include <optional>

#include "cli/cli.h"
#include "cli/config_files.h"
#include "cli/helper.h"
#include "cli/install.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "host/helper/descriptor.h"
#include "host/inventory/inventory.h"
#include "host/inventory/own_settings.h"
#include "host/revisions/cluster_change.h"
#include "host/revisions/config_change.h"
#include "host/revisions/node_service.h"
#include "host/revisions/revert_timer.h"
#include "io/config_file.h"
#include "service/admin/config_api.h"

namespace ph::cli {
namespace {

namespace json = boost::json;

constexpr ErrorCode kNoConfigFile{"config.unreadable"};
constexpr const char* kChangeExits =
    "Exit: 0 applied, also while confirmation is pending; 1 failed; 2 invalid; 3 the node did not start with it and "
    "runs "
    "the previous revision; 4 --base is not the current revision; 5 another change waits for confirmation; 6 refused: "
    "unsent events would have no reader.";

// --- the actions

std::optional<uint64_t> number_argument(const host::HelperRequest& request, std::string_view name) {
  const json::value* value = request.arguments.if_contains(name);
  if (!value) return std::nullopt;
  return value->to_number<uint64_t>();
}

std::vector<std::string> list_argument(const host::HelperRequest& request, std::string_view name) {
  std::vector<std::string> out;
  const json::value* value = request.arguments.if_contains(name);
  if (!value) return out;
  for (const json::value& item : value->as_array()) out.emplace_back(item.as_string());
  return out;
}

/// Returns an error text if the time for confirmation is not valid.
std::string read_options(const host::HelperRequest& request, host::ChangeOptions& out) {
  out.base = number_argument(request, "base");
  out.queues = {list_argument(request, "moves"), list_argument(request, "drops")};
  out.restore_credentials = request.flag("restore_credentials");
  out.refuses_absent_places = request.action == "config-apply" && !request.flag("force");
  return read_confirm(request.text("confirm"), out);
}

/// Compares or applies the bundle.
template <class Change>
host::HelperAnswer use_bundle(Change& change, const host::HelperRequest& request, host::Bundle bundle,
                              const std::string& present, host::ChangeOptions options) {
  if (request.action == "config-diff") return change.diff(bundle.configuration.value_or(present), bundle.files);
  options.files = std::move(bundle.files);
  return bundle.configuration ? change.apply(*bundle.configuration, options) : change.apply_files(options);
}

/// Performs an action with `local` or a host::ClusterChange.
template <class Change>
host::HelperAnswer perform_change(Change& change, host::ConfigChange& local, const std::string& path,
                                  host::HelperRequest& request) {
  const std::optional<uint64_t> revision = number_argument(request, "revision");
  if (request.action == "config-confirm") return change.confirm();
  if (request.action == "config-history") return change.history();
  if (request.action == "config-revert") return change.revert(revision);
  host::ChangeOptions options;
  if (std::string wrong = read_options(request, options); !wrong.empty()) return {kInvalid, wrong, {}};
  if (request.action == "config-rollback") return change.rollback(revision, options);
  const std::string present = io::read_config_text(path).value_or("");
  auto bundle = requested_bundle(request, present, host::config_directory(path));
  if (!bundle) return {kInvalid, bundle.error().to_string(), {}};
  if (bundle->configuration && io::is_appliance() && host::is_only_system(*bundle->configuration)) {
    auto text = host::with_system_keys(present, *bundle->configuration, io::host_name());
    if (!text) return {kInvalid, text.error().detail, {}};
    bundle->configuration = std::move(*text);
    // The file may have older values of the cluster's settings, which must not return.
    return use_bundle(local, request, std::move(*bundle), present, std::move(options));
  }
  if (request.action == "config-apply" && !request.flag("force"))
    if (const auto meant = host::check_invitation(*bundle, present, host::config_directory(path)); !meant)
      return {kInvalid, meant.error().detail, {}};
  if (bundle->configuration)
    bundle->configuration = host::with_own_settings(*bundle, present, host::config_directory(path));
  return use_bundle(change, request, std::move(*bundle), present, std::move(options));
}

/// `image install` confirms a pending change, which a script may then confirm itself.
host::HelperAnswer confirmed_by_install(const std::string& path) {
  const uint64_t number = host::RevisionLog::read(host::revisions_of(path)).current();
  return {kDone,
          "revision " + std::to_string(number) + " is confirmed",
          {{"schema", 1}, {"revision", number}, {"state", "applied"}}};
}

// --- the verbs

struct ConfigOptions {
  std::string config, file = "-", confirm, name;
  bool no_confirm = false, json = false, boot = false, local = false, restore_credentials = false, force = false;
  std::optional<uint64_t> base, revision;
  std::optional<uint32_t> after;  // seconds
  std::vector<std::string> moves, drops;
};
using SharedConfigOptions = std::shared_ptr<ConfigOptions>;

json::object arguments_of(const ConfigOptions& o) {
  json::object out;
  if (o.local) out["local"] = true;
  if (o.restore_credentials) out["restore_credentials"] = true;
  if (o.force) out["force"] = true;
  if (!o.name.empty()) out["name"] = o.name;
  if (o.base) out["base"] = *o.base;
  if (o.revision) out["revision"] = *o.revision;
  if (!o.confirm.empty()) out["confirm"] = o.confirm;
  if (!o.moves.empty()) out["moves"] = json::value_from(o.moves);
  if (!o.drops.empty()) out["drops"] = json::value_from(o.drops);
  return out;
}

int perform_config(const std::string& action, const ConfigOptions& o, int body_fd = -1) {
  return print(perform_for(o.config, add_config_actions, action, arguments_of(o), body_fd), o.json);
}

int perform_with_file(const std::string& action, const ConfigOptions& o) {
  if (o.file == "-") return perform_config(action, o, STDIN_FILENO);
  const host::Descriptor file(::open(o.file.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.open()) return report_error(kInvalid, fail_errno(kNoConfigFile, o.file, errno).error());
  return perform_config(action, o, file.get());
}

/// Runs the timer of a node without systemd. If that node has ended, the timer must not start posthouse.service.
int revert_later(const ConfigOptions& o) {
  if (o.config.empty() || !o.revision)
    return report_error(kInvalid, {"cli.bad_input", "--after needs --config and --revision"});
  const auto due = host::RevertTimer{o.config, *o.revision, std::chrono::seconds(o.after.value_or(0))}.wait();
  if (!due) return report_error(kFailed, due.error());
  if (!*due) return kDone;
  const auto service = host::node_service(o.config);
  return print(host::ConfigChange(o.config, host::running_version(PH_VERSION), *service).revert(o.revision), o.json);
}

CLI::App* add_verb(CLI::App& config, const SharedConfigOptions& o, const std::string& name, const std::string& text) {
  CLI::App* verb = config.add_subcommand(name, text);
  verb->add_flag("--json", o->json, "print the result as JSON");
  verb->add_flag("--local", o->local, "use only posthouse.toml of this node, not the settings of its cluster");
  verb->add_option("-c,--config", o->config,
                   "configuration to change; default: $POSTHOUSE_CONFIG, then that of the service");
  return verb;
}

void add_change_options(CLI::App& verb, const SharedConfigOptions& o) {
  add_confirm_options(verb, o->confirm, o->no_confirm);
  verb.add_option("--base", o->base, "refuse unless this revision is the current one");
  verb.add_option("--move-queued", o->moves, "OLD=NEW: send what waits for OLD to NEW; may be repeated");
  verb.add_option("--drop-queued", o->drops,
                  "drop what waits for this target; taking the change back does not restore it");
  verb.footer(kChangeExits);
}

void add_changes(CLI::App& config, const SharedConfigOptions& o, int& code) {
  CLI::App* diff = add_verb(config, o, "diff", "compare FILE with the configuration in use");
  diff->add_option("FILE", o->file, "as for `config apply`; default: standard input");
  diff->callback([o, &code] { code = perform_with_file("config-diff", *o); });

  CLI::App* apply = add_verb(config, o, "apply", "use FILE as the configuration, as a new revision");
  apply->add_option(
      "FILE", o->file,
      "configuration, or a tar archive with it and files that it names; default: standard input, with --confirm 5m");
  apply->add_flag("--force", o->force,
                  "also add an address to listen at, or a directory, that this machine does not have now, or rename a "
                  "member of a fleet by an invitation");
  add_change_options(*apply, o);
  apply->callback([o, &code] {
    if (o->file == "-" && !o->no_confirm && o->confirm.empty()) o->confirm = kConfirmDefault;
    code = perform_with_file("config-apply", *o);
  });

  CLI::App* rollback = add_verb(config, o, "rollback", "use the text and the files of an earlier revision again");
  rollback->add_option(
      "REVISION", o->revision,
      "its number; default: the revision before the current one, or the current one if the node does not use the "
      "edited file");
  rollback->add_flag("--restore-credentials", o->restore_credentials,
                     "also restore the users, tokens and keys that later revisions have removed");
  add_change_options(*rollback, o);
  rollback->callback([o, &code] { code = perform_config("config-rollback", *o); });

  add_verb(config, o, "confirm", "keep the change that waits for confirmation")->callback([o, &code] {
    code = perform_config("config-confirm", *o);
  });
  add_verb(config, o, "history", "list the revisions")->callback([o, &code] {
    code = perform_config("config-history", *o);
  });
  CLI::App* revert = add_verb(config, o, "revert", "roll back the change that waits for confirmation");
  revert->add_option("--revision", o->revision, "do nothing unless this revision of posthouse.toml waits");
  revert->add_flag("--boot", o->boot, "choose the revision before the daemon starts; for posthouse-revert.service");
  revert->add_option("--after", o->after)->group("");  // only for host::RevertTimer
  revert->callback([o, &code] {
    code = o->after ? revert_later(*o) : perform_config(o->boot ? "config-boot" : "config-revert", *o);
  });
}

void add_file_changes(CLI::App& config, const SharedConfigOptions& o, int& code) {
  add_verb(config, o, "files", "list the files of the configuration, without their contents")->callback([o, &code] {
    code = perform_config("config-files", *o);
  });
  add_verb(config, o, "ca", "print the certificate with which clients verify the first listener with TLS")
      ->callback([o, &code] { code = perform_config("config-ca", *o); });
  const auto add = [&](const char* name, const char* help) {
    CLI::App* verb = add_verb(config, o, name, help);
    verb->add_option("NAME", o->name, "path below the directory of the configuration, such as tls/ca.crl")->required();
    add_confirm_options(*verb, o->confirm, o->no_confirm);
    verb->footer("Exit: as for `config apply`.");
    return verb;
  };
  CLI::App* put = add("put", "store a certificate, key or other file of the configuration, as a new revision");
  put->add_option("FILE", o->file, "its content; default: standard input, with --confirm 5m");
  put->callback([o, &code] {
    if (o->file == "-" && !o->no_confirm && o->confirm.empty()) o->confirm = kConfirmDefault;
    code = perform_with_file("config-put", *o);
  });
  add("remove", "delete a file that the configuration does not name, as a new revision")->callback([o, &code] {
    code = perform_config("config-remove", *o);
  });
}

Result<std::string> exported_text(std::string_view document) {
  const json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(kNoConfigFile, "the node's answer is not a JSON object");
  return text_field(parsed.get_object(), "text");
}

void add_config_log_verbs(CLI::App& config, int& code) {
  struct Options : NodeOptions {
    std::string node;
  };
  const auto o = std::make_shared<Options>();
  const auto add = [&](const char* name, const char* help, const std::string& path, bool for_node, ToText to_text) {
    CLI::App* verb = config.add_subcommand(name, help);
    add_node_options(*verb, *o);
    if (for_node) verb->add_option("NODE", o->node, "name of the node")->required();
    verb->callback([o, &code, path, for_node, to_text] {
      const std::string target =
          std::string(admin::kConfigsPath) + (for_node ? "/nodes/" + http::percent_encode(o->node) : "") + path;
      if (const auto document = ask_node(*o, {.method = for_node ? "POST" : "GET", .target = target}, code, 1min))
        code = print_document(*o, *document, to_text);
    });
  };
  add("export", "print the configuration in use for editing, without secrets", "/document", false, exported_text);
  add("nodes", "list the revision of the cluster settings on each node", "/nodes", false, host::config_nodes_text);
  add("skip", "leave out the revision that fails on a node", "/skip", true, host::config_nodes_text);
  add("fast-forward", "let a failed node apply the newest revision", "/fast_forward", true, host::config_nodes_text);
}

}  // namespace

std::string read_confirm(const std::string& text, host::ChangeOptions& out) {
  if (text.empty()) return {};
  const auto time = settings::parse_duration(text);
  if (!time) return "--confirm " + text + ": " + time.error();
  if (*time < host::kConfirmMin || *time > host::kConfirmMax) return "--confirm takes 5s to 24h";
  out.confirm = *time;
  return {};
}

void add_confirm_options(CLI::App& verb, std::string& confirm, bool& no_confirm) {
  auto* time = verb.add_option("--confirm", confirm,
                               "roll the change back after this time unless `posthouse config confirm` runs before");
  verb.add_flag("--no-confirm", no_confirm, "keep the change without confirmation")->excludes(time);
}

void add_config_actions(host::HelperActions& actions, const std::string& file) {
  const auto action = [file](host::HelperRequest& request, const host::Progress&) {
    const std::string path = file.empty() ? kServiceConfiguration : file;
    if (const auto became = host::become_user_of_node(path); !became)
      return host::HelperAnswer{kFailed, became.error().to_string(), {}};
    if (request.action == "config-files") return list_config_files(path);
    if (request.action == "config-ca") return show_authority(path);
    const auto service = host::service_of(path, file);
    host::ConfigChange local(path, host::running_version(PH_VERSION), *service);
    if (request.action == "config-boot") return local.boot();
    if (request.action == "config-confirm" && just_installed() && !local.pending()) return confirmed_by_install(path);
    const bool from_timer = request.action == "config-revert" && request.arguments.contains("revision");
    if (!from_timer && !request.flag("local"))
      if (auto cluster = host::ClusterChange::find(path, local)) return perform_change(*cluster, local, path, request);
    return perform_change(local, local, path, request);
  };
  for (const char* name : {"config-diff", "config-apply", "config-put"}) actions.add(name, host::kNodeFilesMax, action);
  for (const char* name : {"config-rollback", "config-confirm", "config-history", "config-revert", "config-boot",
                           "config-files", "config-remove", "config-ca"})
    actions.add(name, 0, action);
}

void add_config_verbs(CLI::App& app, int& code) {
  CLI::App* config = app.add_subcommand("config", "check, explain or change the configuration");
  config->require_subcommand(1);
  const auto o = std::make_shared<ConfigOptions>();
  add_config_readers(*config, code);
  add_changes(*config, o, code);
  add_file_changes(*config, o, code);
  add_config_log_verbs(*config, code);
}

}  // namespace ph::cli
