#include "daemon/supervisor.h"

#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <sstream>
#include <utility>

#include "base/log.h"
#include "host/revisions/config_change.h"
#include "host/revisions/node_service.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/running_node.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/process_memory.h"
#include "io/signals.h"

namespace ph {
namespace {

constexpr Duration kLinkInterval = 1s;
constexpr Duration kPreviousRevisionWait = 1min;  // for the client of a failed restart; it may have been killed

bool started_by_systemd() {
  return std::getenv("NOTIFY_SOCKET") != nullptr;  // NOLINT(concurrency-mt-unsafe): no thread changes it
}

}  // namespace

Supervisor::Supervisor(std::string config, bool in_container)
    : config_(std::move(config)),
      in_container_(in_container),
      enabled_(config_ != "-" && (in_container || !started_by_systemd())),
      socket_(enabled_ ? io::ControlSocket::open(config_) : fail(io::control_errors::failed)) {}

void Supervisor::prepare_start() {
  if (!enabled_) return;
  starting_ = std::exchange(next_, {});
  failure_.reset();
  // Without the socket, another process may run the node of this configuration.
  if (starting_.empty() && socket_) take_back_pending();
  links_.emplace(config_);
}

void Supervisor::take_back_pending() const {
  if (!host::RevisionLog::read(host::revisions_of(config_)).pending()) return;
  if (host::find_node({io::read_config_text(config_).value_or("")})) return;  // systemd runs it
  const auto service = host::node_service(config_);
  const host::HelperAnswer answer = host::ConfigChange(config_, host::running_version(PH_VERSION), *service).boot();
  if (answer.exit != 0) log_error("configuration_not_reverted", {{"error", answer.text}});
}

void Supervisor::started() {
  for (const io::ControlRequest& request : std::exchange(starting_, {})) request.answer({});
}

Supervisor::Attachment Supervisor::attach(io::IoLoop& loop, Actions actions) {
  if (!enabled_) return {};
  Attachment out{.links = loop.make_timer()};
  watch_links(*out.links, actions.reload);
  auto ready = [this, actions = std::move(actions)] {
    if (auto request = socket_->next({})) serve(std::move(*request), actions);
  };
  if (auto watch = socket_ ? socket_->watch(loop, std::move(ready)) : std::unexpected(socket_.error()))
    out.requests = std::move(*watch);
  else
    log_warn("control_socket_not_served",
             {{"error", watch.error().to_string()}, {"effect", "`posthouse config apply` does not reach this node"}});
  return out;
}

void Supervisor::watch_links(port::Timer& timer, const std::function<void()>& reload) {
  timer.start(kLinkInterval, [this, &timer, reload] {
    if (links_ && links_->replaced()) {
      log_info("configuration_link_replaced", {{"file", config_}});
      reload();
    }
    watch_links(timer, reload);
  });
}

void Supervisor::serve(io::ControlRequest request, const Actions& actions) {
  if (request.text == host::kRestartRequest) {
    log_info("restart_requested", {});
    next_.push_back(std::move(request));
    if (actions.stop) actions.stop();
  } else if (request.text != host::kReloadRequest) {
    request.answer(start_timer(request.text));
  } else if (actions.reload) {
    request.answer({});
    actions.reload();
  } else {
    request.answer(fail(io::control_errors::failed, "the node has not started"));
  }
}

Result<> Supervisor::start_timer(const std::string& request) const {
  std::istringstream words(request);
  std::string verb;
  uint64_t revision = 0;
  uint32_t seconds = 0;
  if (!(words >> verb >> revision >> seconds) || verb != host::kTimerRequest)
    return fail(io::control_errors::failed, "unknown request");
  const std::string revisions = host::revisions_of(config_);
  for (const std::string& directory : {revisions, revisions + "/.."})
    if (::access(directory.c_str(), R_OK | W_OK | X_OK) != 0)
      return fail_errno(io::control_errors::failed, directory, errno);
  // Outside of a container the timer can outlive this process, and would keep a pipe of the log open.
  return host::RevertTimer{config_, revision, std::chrono::seconds(seconds)}.start(in_container_);
}

bool Supervisor::wait_for_restart(Duration wait) {
  const Instant deadline = io::steady_now() + wait;
  for (Duration left = wait; socket_ && next_.empty() && left > Duration::zero(); left = deadline - io::steady_now())
    if (auto request = socket_->next(left)) serve(std::move(*request), {});
  return !next_.empty();
}

bool Supervisor::starts_again() {
  if (io::stop_signalled() || (next_.empty() && starting_.empty())) return false;
  static_cast<void>(std::signal(SIGHUP, SIG_IGN));  // its default would end the process before the next node runs
  const Error why = failure_.value_or(Error{io::control_errors::failed, "the node has ended during its start"});
  bool client_waits = false;
  for (const io::ControlRequest& request : std::exchange(starting_, {}))
    if (request.answer(std::unexpected(why))) client_waits = true;
  if (client_waits) wait_for_restart(kPreviousRevisionWait);
  io::release_memory();  // the limit of the next broker applies to the resident size
  return true;
}

}  // namespace ph
