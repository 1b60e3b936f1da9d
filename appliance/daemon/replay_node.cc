#include "daemon/replay_node.h"

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <future>

#include "base/counted.h"
#include "codec/event/block.h"
#include "core/settings/http_upstream.h"
#include "daemon/daemon.h"

namespace ph {
namespace {

constexpr ErrorCode kReplayFailed{"replay.failed"};
constexpr const char* kReplayName = "replay";  // of the node and its route

settings::Settings replay_settings(const settings::Settings& from, settings::Upstream upstream,
                                   const settings::Target& target, const std::string& directory) {
  // With the name of the real node, path audits would take this one for its replacement.
  settings::Settings out{.node = {kReplayName, from.node.site, directory, 16_MiB}};
  out.api.socket = directory + "/api.sock";
  if (upstream.protocol == settings::Protocol::link && upstream.tls.value_or(false)) out.tls = from.tls;
  (*upstream.http).batch_interval = std::min<Duration>(upstream.http->batch_interval, 1s);
  upstream.metered = false;
  // The bridge of the real node keeps its session, subscriptions and state.
  upstream.mqtt.client_id += directory.substr(directory.rfind('-'));
  upstream.mqtt.clean_session = true;
  upstream.mqtt.subscriptions.clear();
  upstream.mqtt.state_topic.clear();
  out.routes.push_back({.name = kReplayName, .to = {target}, .category = kReplayName});
  out.upstreams = {std::move(upstream)};
  return out;
}

}  // namespace

Result<std::unique_ptr<ReplayNode>> ReplayNode::open(const settings::Settings& from, const settings::Upstream& upstream,
                                                     const settings::Target& target,
                                                     std::unique_ptr<intake::BlockGate> gate) {
  ::unsetenv("NOTIFY_SOCKET");  // this node is not the service
  const char* const chosen = std::getenv("TMPDIR");
  std::string directory = std::string(chosen && *chosen == '/' ? chosen : "/tmp") + "/posthouse-replay-XXXXXX";
  if (!::mkdtemp(directory.data())) return fail_errno(port::file_errors::failed, directory, errno);
  std::unique_ptr<ReplayNode> out(new ReplayNode);
  out->directory_ = directory;
  out->gate_ = std::move(gate);
  out->target_ = upstream.name;
  out->patience_ = 2 * upstream.request_timeout;
  out->daemon_ = std::make_unique<Daemon>(replay_settings(from, upstream, target, directory));
  PH_TRY(out->daemon_->open());
  PH_TRY(out->daemon_->open_api());
  const auto interrupted = [directory](int signal) {
    std::error_code ignored;
    std::filesystem::remove_all(directory, ignored);
    std::_Exit(128 + signal);
  };
  out->signals_ = std::make_unique<io::Signals>(out->daemon_->loop(), interrupted, [] {});
  std::promise<bool> started;
  std::future<bool> runs = started.get_future();
  out->thread_ = std::thread([&node = *out->daemon_, result = std::move(started)]() mutable {
    bool ready = false;
    node.run([&] { result.set_value(ready = true); });
    if (!ready) result.set_value(false);
  });
  if (!runs.get()) return std::unexpected(*out->daemon_->failure());
  return out;
}

ReplayNode::ReplayNode() = default;

ReplayNode::~ReplayNode() {
  if (thread_.joinable()) {
    daemon_->stop();
    thread_.join();
  }
  signals_.reset();
  daemon_.reset();
  std::error_code ignored;
  std::filesystem::remove_all(directory_, ignored);
}

Result<> ReplayNode::on_loop(const std::function<void(Done)>& task) {
  const auto result = std::make_shared<std::promise<Result<>>>();
  std::future<Result<>> outcome = result->get_future();
  // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): the closure owns its copy of `task`, and frees it.
  daemon_->loop().post([task, result] { task([result](const Result<>& got) { result->set_value(got); }); });
  return outcome.get();
}

Result<> ReplayNode::add(const std::string& category, const Slice& lines) {
  constexpr size_t kHeadMax = 1024;  // of a block, with the frame around it
  return on_loop([&](const Done& done) {
    const node::Assembly& node = daemon_->assembly();
    spool::SegmentLog& log = *node.events().queues().retry_queue(kReplayName, target_)->log;
    event::Block block{.category = category, .accepted_at = daemon_->loop().wall_now()};
    for (Slice rest = lines; !rest.empty(); rest = rest.sub(block.payload.size())) {
      const size_t newline = rest.view().substr(0, limits::kBlockBytesMax).rfind('\n');
      const size_t size = (newline == ByteView::npos ? rest.view().find('\n') : newline) + 1;
      PH_ASSERT(size > 0, "the lines are whole");
      block.id = {node.storage().id(), StreamId{1}, offset_, offset_ + size};
      block.payload = rest.sub(0, size);
      block.events = count_newlines(block.payload.view());
      offset_ += size;
      const intake::BlockGate::Passed passed =
          gate_ ? gate_->pass_again(block) : intake::BlockGate::Passed{{block}, {}};
      filtered_ += passed.counts.dropped;
      for (const event::Block& part : passed.blocks) {
        if (part.payload.size() > limits::kRecordMax - kHeadMax)
          return done(fail(kReplayFailed, "a line is too long for a record"));
        log.append(Slice(event::encode(part)), part.events, part.accepted_at);
        events_ += part.events;
      }
    }
    node.storage().committer().request({&log}, {}, done);
  });
}

Result<> ReplayNode::drain() {
  constexpr Duration kStep = 20ms;
  port::TargetCounters counters;
  std::string causes;
  const auto look = [&](const Done& done) {
    const node::EventPlane& events = daemon_->assembly().events();
    counters = events.queues().retry_queue(kReplayName, target_)->source->counters();
    causes.clear();
    for (const link::ReceiverStatus& to : events.targets().upstreams().front()->status().receivers)
      causes += "; " + to.address + ": " + (to.pause_reason.empty() ? to.last_error : to.pause_reason);
    done({});
  };
  for (Duration waited{}; waited < patience_; waited += kStep) {
    const uint64_t before = counters.delivered;
    PH_TRY(on_loop(look));
    if (counters.delivered >= events_) return {};
    if (const uint64_t lost = counters.dead_lettered + counters.dropped; counters.delivered + lost >= events_)
      return fail(kReplayFailed, target_ + " has rejected " + counted(lost, "event"));
    if (counters.delivered > before) waited = {};
    std::this_thread::sleep_for(kStep);
  }
  return fail(kReplayFailed, target_ + " takes no events" + causes);
}

}  // namespace ph
