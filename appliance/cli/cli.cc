#include "cli/cli.h"

#include <fmt/core.h>

#include <cstdio>
#include <filesystem>

#include "base/counted.h"
#include "base/join.h"
#include "base/log.h"
#include "base/printable.h"
#include "core/settings/difference.h"
#include "core/settings/schema.h"
#include "daemon/bus.h"
#include "daemon/config.h"
#include "daemon/container_volume.h"
#include "daemon/daemon.h"
#include "daemon/first_login.h"
#include "daemon/spare_inodes.h"
#include "daemon/supervisor.h"
#include "daemon/wait.h"
#include "host/notify.h"
#include "host/process_one.h"
#include "host/revisions/found_config.h"
#include "host/revisions/running_node.h"
#include "host/system/data_disk.h"
#include "io/api_socket.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "io/descriptor_limit.h"
#include "io/level_store.h"
#include "io/signals.h"
#include "io/unsafe_files.h"
#include "port/files.h"

namespace ph::cli {

int report_error(int code, const Error& error) {
  const std::string line = fmt::format("posthouse: {}\n", printable(error.to_string()));
  std::fputs(log_lines(line, host::journald_reads_stderr()).c_str(), stderr);
  return code;
}

namespace {

constexpr ErrorCode kReloadRefused{"config.reload_refused"};
constexpr Duration kRequestWait = 10ms;  // between two attempts of a start that waits

/// Returns the text of queues.json beside the configuration; empty: there is none.
std::string queue_decisions(const std::string& config) {
  const auto text = io::read_config_text((std::filesystem::path(config).parent_path() / "queues.json").string());
  if (!text && text.error().code != port::file_errors::not_found)
    log_error("queue_decisions_unreadable", {{"error", text.error().to_string()}});
  return text.value_or(std::string());
}

/// Applies the file as it is now to the running node. `text` is the configuration that the node was started with; keys
/// that cannot change while it runs keep their values, and each reload names them again. Returns true if the file is
/// the unsafe one that the node uses: then only the files that it names have an effect.
Result<bool> reload_file(const std::string& path, const std::string& text, NodeConfig& sources) {
  if (path == "-") return fail(kReloadRefused, "the configuration came from standard input");
  PH_ASSIGN(const std::string fresh, io::read_config_text(path));
  settings::Outcome outcome = io::parse_config_with_files(fresh);
  for (const auto& d : outcome.diagnostics) log_warn("configuration_diagnosed", {{"diagnostic", d.to_string(path)}});
  if (!outcome.settings)
    return fail(kReloadRefused, fmt::format("{} has {}", path, counted(outcome.errors(), "error")));
  PH_TRY(sources.reload_file(fresh, queue_decisions(path)));
  const auto started = settings::parse(text, io::host_name()).settings;
  const std::string used = started ? settings::write_settings(*started) : std::string();
  const std::string waiting = join_texts(settings::restart_keys(used, *outcome.settings));
  if (!waiting.empty()) log_warn("reload_needs_restart", {{"changed", waiting}});
  return outcome.errors() > 0 && sources.unsafe();
}

/// Applies the file. After an error nothing has changed, unless only the event plane failed: then agent, receiver,
/// upstreams and routes keep their settings, and the other sections are new. The status has the result, and `done` gets
/// the error; empty: none.
void reload(const std::string& path, const std::string& text, Daemon& node, NodeConfig& sources,
            const std::function<void(std::string)>& done = {}) {
  host::notify_reloading(node.loop().now());
  const auto end = [path, &node, done](const Result<>& outcome, std::string_view effect) {
    if (outcome)
      log_info("configuration_reloaded", {{"file", path}});
    else
      log_error("reload_refused", {{"error", outcome.error().to_string()}, {"effect", effect}});
    node.monitor().note_reload(outcome ? std::string() : outcome.error().to_string());
    host::notify_reloaded();
    if (done) done(outcome ? std::string() : outcome.error().to_string());
  };
  const Result<bool> unsafe = reload_file(path, text, sources);
  if (!unsafe) return end(std::unexpected(unsafe.error()), "nothing changed");
  node.when_reloaded([end, path, unsafe = *unsafe](const Result<>& outcome) {
    if (outcome && unsafe)
      return end(fail(host::kStillUnsafe, path + " has errors of safety; only the files that it names were read again"),
                 "certificates, lists and passwords are new");
    end(outcome, "agent, receiver, upstreams and routes keep their settings");
  });
}

}  // namespace

std::optional<settings::Settings> load_settings(const std::string& given) {
  const std::string path = given.empty() ? default_config() : given;
  const auto text = io::read_config_text(path);
  if (!text) {
    report_error(kInvalid, text.error());
    return std::nullopt;
  }
  std::fputs(settings::parse(*text, io::host_name()).to_string(path).c_str(), stderr);
  return host::settings_in(*text);
}

namespace {

/// Reports an absent data disk until the process is stopped. The configuration is only a spare copy then, so the
/// service that mounts the disk restarts the node.
Result<> wait_for_data_disk(settings::Settings settings, Error why, Supervisor& supervisor) {
  settings.api.socket = io::api_socket_to_serve(settings);
  log_configure(settings.log.level, host::journald_reads_stderr());
  io::link_api_socket(settings);
  WaitingStart waiting(settings);
  PH_TRY(waiting.listen());
  supervisor.started();
  while (waiting.wait(why))
    if (const auto mounted = host::check_data_disk(); !mounted) why = mounted.error();
  return {};
}

/// Runs one incarnation of the node, and returns the exit code for its end.
int run_node(const std::string& config, Supervisor& supervisor) {
  const auto failed = [&supervisor](int code, const Error& error) {
    supervisor.failed(error);
    return report_error(code, error);
  };
  const Result<> mounted = host::check_data_disk();  // first, because the configuration lies on that disk
  auto text = io::read_config_text(config);
  if (!mounted) {
    const auto spare = settings::parse(text.value_or(""), io::host_name()).settings;
    const auto waited = wait_for_data_disk(spare.value_or(settings::Settings{}), mounted.error(), supervisor);
    return waited ? kDone : failed(kFailed, waited.error());
  }
  if (!text) return failed(kInvalid, text.error());
  settings::Outcome outcome = io::parse_config(*text);
  // A named file can change while nobody is there, as a renewed key does. So it stops only a first start, and later
  // raises the alarm.
  std::error_code ignored;
  if (outcome.settings && !std::filesystem::exists(io::store_directory(outcome.settings->node.data_dir), ignored))
    io::check_file_safety(outcome);
  std::fputs(log_lines(outcome.to_string(config), host::journald_reads_stderr()).c_str(), stderr);
  if (!outcome.settings) return kInvalid;
  const auto stored = io::read_position(*text);
  const auto start = stored.value_or(config::Position{});
  // An error of safety counts if it is in the file and in use. Those of the stored keys only raise the alarm.
  bool unsafe = outcome.errors() > 0;
  if (start.used != 0) {
    outcome = io::parse_config(start.overlay.over(*text));
    unsafe = unsafe && outcome.errors() > 0;
  }
  std::optional<settings::Settings>& settings = outcome.settings;
  PH_ASSERT(settings.has_value(), "read_position() has checked the stored keys");
  host::FoundConfig found(settings->node.data_dir, config, *text);
  if (unsafe && !found.has(*text))
    return failed(kInvalid,
                  {config::errors::invalid, config + " has errors of safety, and is not the unchanged file that an "
                                                     "upgrade has found; `posthouse config check` lists them"});
  settings->api.socket = io::api_socket_to_serve(*settings);
  io::reserve_descriptors(connections_max(*settings) + io::kDescriptorReserve);
  log_configure(settings->log.level, host::journald_reads_stderr());
  if (!stored)
    log_error("cluster_keys_ignored",
              {{"error", stored.error().to_string()}, {"effect", "the node starts with its file"}});
  free_inodes_for_start(*settings);
  std::unique_ptr<Daemon> node;
  std::unique_ptr<WaitingStart> waiting;
  for (;;) {
    node = std::make_unique<Daemon>(*settings, queue_decisions(config));
    auto opened = node->open();
    found.save();
    if (opened) break;
    node.reset();
    if (!may_wait(opened.error())) return failed(kFailed, opened.error());
    if (!waiting) {
      waiting = std::make_unique<WaitingStart>(*settings);
      if (auto listens = waiting->listen(); !listens) return failed(kFailed, listens.error());
      supervisor.started();
    }
    if (!waiting->wait(opened.error()) || supervisor.wait_for_restart(kRequestWait)) return kDone;
  }
  if (waiting && waiting->stopping()) return kDone;
  waiting.reset();  // its socket is the node's now
  io::link_api_socket(*settings);
  if (auto listens = node->open_api(); !listens) return failed(kFailed, listens.error());
  NodeConfig sources(*node, *text, start);
  io::Signals signals(node->loop(), [&node](int) { node->stop(); }, [&] { reload(config, *text, *node, sources); });
  {
    const BusObject bus(*node, [&](BusObject::Reloaded done) { reload(config, *text, *node, sources, done); });
    const auto attached = supervisor.attach(
        node->loop(), {.reload = [&] { reload(config, *text, *node, sources); }, .stop = [&node] { node->stop(); }});
    std::optional<FirstLogin> first_login;
    node->run([&] {
      supervisor.started();
      if (is_volume_config(config)) first_login.emplace(settings->api.socket);
    });
  }
  if (node->failure()) return failed(kFailed, *node->failure());
  return kDone;
}

}  // namespace

int run(const std::string& config) {
  const auto in_container = host::leave_process_one();
  if (!in_container) return report_error(kFailed, in_container.error());
  io::ignore_signals();
  io::raise_descriptor_limit();
  if (is_volume_config(config))
    if (const auto made = make_volume_config(); !made) return report_error(kFailed, made.error());
  Supervisor supervisor(config, *in_container);
  for (;;) {
    supervisor.prepare_start();
    const int code = run_node(config, supervisor);
    if (!supervisor.starts_again()) return code;
  }
}

}  // namespace ph::cli
