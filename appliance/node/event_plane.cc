#include "node/event_plane.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "core/settings/inputs.h"
#include "node/options.h"

namespace ph::node {
namespace {

constexpr Duration kDrainMax = 1s;      // of other nodes
constexpr Duration kDrainMaxHere = 5s;  // of subscribers of this node, which would get messages twice
constexpr Duration kStepEvery = 2ms;
constexpr Duration kOpenAgain = 1s;
constexpr Duration kMountsCheck = 1s;
constexpr ErrorCode kDiskHangs{"node.disk_hangs"};

/// Returns whether the event plane needs other paths for `b`. Rights of peers are changed without.
bool same_paths(const settings::Settings& a, const settings::Settings& b) {
  if (a.receiver.has_value() != b.receiver.has_value()) return false;
  if (a.receiver) {
    settings::Receiver receiver = *b.receiver;
    receiver.peers = a.receiver->peers;
    if (receiver != *a.receiver) return false;
  }
  return a.agent == b.agent && a.inputs == b.inputs && a.upstreams == b.upstreams && a.routes == b.routes;
}

/// Fails if the present paths could not end, so that all routes would wait with them.
Result<> check_shares(port::Shares* shares) {
  for (const port::SlowShare& share : shares ? shares->slow() : std::vector<port::SlowShare>())
    if (share.in_change) return fail(kDiskHangs, share.mount_point + ": the file share does not answer");
  return {};
}

void watch_mounts(port::Timer& timer, const std::function<void()>& check_mounts) {
  timer.start(kMountsCheck, [&timer, check_mounts] {
    check_mounts();
    watch_mounts(timer, check_mounts);
  });
}

}  // namespace

EventPlane::EventPlane(SettingsPtr settings, const Ports& ports, Storage& storage)
    : ports_(ports),
      storage_(storage),
      tap_(ports.loop),
      plan_{settings, {}, {}, {}},
      paths_(std::make_unique<EventPaths>(std::move(settings), ports, storage)),
      timer_(ports.loop.make_timer()),
      mounts_timer_(ports.loop.make_timer()) {
  dead_letters_ = std::make_unique<admin::DeadLetterService>(admin::DeadLetterService::Parts{
      ports.loop, ports.disk, ports.files, ports.store, storage.committer(), storage.dead_letters(),
      plan_.settings->node.data_dir + "/dead-letters",
      [this](const std::string& route, const std::string& target) { return queues().retry_log(route, target); },
      [this](const std::string& route) {
        const std::vector<settings::Route>& routes = this->settings().routes;
        const auto found = std::ranges::find(routes, route, &settings::Route::name);
        return found == routes.end() ? nullptr : filters()->gate_of(static_cast<size_t>(found - routes.begin()));
      }});
}

EventPlane::~EventPlane() {
  disconnect();
}

Result<std::unique_ptr<EventPlane>> EventPlane::open(SettingsPtr settings, const Ports& ports, Storage& storage,
                                                     const std::string& queue_decisions) {
  std::unique_ptr<EventPlane> out(new EventPlane(std::move(settings), ports, storage));
  PH_TRY(out->paths_->open(queue_decisions));
  return out;
}

Result<> EventPlane::connect(const BrokerSide& broker, EventTls tls) {
  plan_.broker = broker;
  plan_.tls = std::move(tls);
  PH_TRY(paths_->connect(plan_.broker, plan_.tls, line_inputs_));
  tap_.open(*paths_->tap(), paths_->match_topics());
  return {};
}

void EventPlane::disconnect() {
  timer_->cancel();
  mounts_timer_->cancel();
  paths_->disconnect();
}

Result<> EventPlane::start() {
  const auto check_mounts = [this] {
    if (step_ != Step::none || stopping_ || !paths_->has_new_share() || !check_shares(ports_.shares)) return;
    log_info("file_share_mounted", {});
    begin(plan_);
  };
  if (ports_.shares) watch_mounts(*mounts_timer_, check_mounts);
  return paths_->start();
}

// --- the end of the node

void EventPlane::finish() {
  stopping_ = true;
  line_inputs_.close_removed({});
  if (step_ == Step::none) paths_->finish();
}

void EventPlane::stop(port::Task done) {
  if (step_ == Step::none) return paths_->stop(std::move(done));
  stopped_ = std::move(done);
}

// --- changes of the settings

Result<> EventPlane::check(const settings::Settings& fresh) const {
  PH_TRY(line_inputs_.check(fresh));
  PH_TRY(check_shares(ports_.shares));
  const auto is_local = [this](const std::string& directory) {
    return !directory.empty() && !ports_.on_share(directory);
  };
  if (fresh.agent) {
    PH_TRY(agent_options(fresh, ports_.machine));
    if (is_local(fresh.agent->dir)) PH_TRY(ports_.files.list(fresh.agent->dir));
  }
  if (fresh.receiver && is_local(fresh.receiver->dir)) PH_TRY(ports_.files.make_directories(fresh.receiver->dir));
  const std::vector<settings::InputAddress> now = settings::input_addresses(*plan_.settings);
  for (const settings::InputAddress& input : settings::input_addresses(fresh)) {
    PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(input.address));
    // An address with a port of the present listeners is free once these are closed.
    const auto used = [&](const settings::InputAddress& other) {
      const auto endpoint = port::parse_endpoint(other.address);
      return endpoint && endpoint->port == at.port && other.datagrams == input.datagrams;
    };
    if (std::ranges::any_of(now, used)) continue;
    if (input.datagrams)
      PH_TRY(ports_.network.receive_datagrams(at, [](ByteView, const std::string&) {}));
    else
      PH_TRY(ports_.network.listen(at, {}, [](std::unique_ptr<port::Connection>&&) { return nullptr; }));
  }
  return {};
}

Result<Commit> EventPlane::prepare(const SettingsPtr& fresh, const BrokerSide& broker, EventTls tls,
                                   std::string queue_decisions) {
  Plan plan{fresh, broker, std::move(tls), std::move(queue_decisions)};
  const Plan& last = next_ ? *next_ : plan_;
  if (!same_paths(*last.settings, *fresh) || last.broker.sink != broker.sink || last.tls != plan.tls) {
    PH_TRY(check(*fresh));
    return [this, plan = std::move(plan)]() mutable { begin(std::move(plan)); };
  }
  return [this, plan = std::move(plan)]() mutable {
    if (receiver() && plan.settings->receiver) receiver()->set_peers(*plan.settings->receiver);
    // The links stay open. But with a wider grant or a higher limit, this node may now take values that it has refused.
    if (const relay::RetainedExchange* const retained = targets().retained()) {
      const link::RetainedRequest of_all_senders{.marks = std::string(retained->options().self.text())};
      retained->send(peer::pack(of_all_senders), [](ByteView) { return true; });
    }
    (next_ ? *next_ : plan_) = std::move(plan);
  };
}

void EventPlane::put_sections(settings::Settings& settings) const {
  const settings::Settings& used = *plan_.settings;
  settings.agent = used.agent;
  settings.receiver = used.receiver;
  settings.inputs = used.inputs;
  settings.upstreams = used.upstreams;
  settings.routes = used.routes;
}

void EventPlane::when_settled(std::move_only_function<void(Result<>)> done) {
  if (step_ == Step::none) return done({});
  waiting_.push_back(std::move(done));
}

/// Begins a change. One that is under way continues with the latest settings, because it reads them last.
void EventPlane::begin(Plan plan) {
  next_ = std::move(plan);
  outcome_ = {};
  if (step_ != Step::none || stopping_) return;
  began_ = ports_.loop.now();
  step_ = Step::drain;
  line_inputs_.close_removed(*next_->settings);
  paths_->finish();
  proceed();
}

void EventPlane::proceed() {
  while (step_ != Step::none && step()) {
  }
  if (step_ == Step::none) return;
  if (ports_.loop.now() - began_ > kChangeMax && (next_ || !waiting_.empty())) {
    // If the new settings have failed and the previous ones cannot be opened either, that error is the cause.
    if (outcome_) outcome_ = fail(kDiskHangs, "the disk does not respond; the previous settings stay in use");
    next_.reset();
    report(outcome_);
  }
  timer_->start(kStepEvery, [this] { proceed(); });
}

/// Goes on with the change. Returns false if it has to wait.
bool EventPlane::step() {
  const Duration spent = ports_.loop.now() - began_;
  switch (step_) {
    case Step::none:
      return false;
    case Step::drain:
      if (!(paths_->drained() || (spent >= kDrainMax && paths_->drained_here()) || spent >= kDrainMaxHere))
        return false;
      tap_.close();
      step_ = Step::write;
      ++*writes_;
      paths_->stop([writes = writes_] { --*writes; });
      return true;
    case Step::write:
      if (*writes_ > 0 || !paths_->ended()) return false;
      if (stopped_) {  // the node ends
        step_ = Step::none;
        std::exchange(stopped_, {})();
        return false;
      }
      clear();
      return true;
    case Step::clear:
      if (*writes_ > 0 || ports_.loop.now() < open_at_) return false;
      return open_again();
  }
  return false;
}

void EventPlane::clear() {
  watchers_.run(false);
  if (relay::Tap* tap = paths_->tap()) far_waits_.merge(tap->release_far());
  paths_ = std::make_unique<EventPaths>(std::make_shared<const settings::Settings>(), ports_, storage_);
  // Both work in order: when these are done, everything of the old paths is in the store.
  *writes_ += 2;
  storage_.committer().request({}, {}, [writes = writes_](const Result<>&) { --*writes; });
  storage_.deferred_syncs().checkpoint();
  ports_.disk.run([] {}, [writes = writes_] { --*writes; });
  step_ = Step::clear;
}

/// Opens the next settings or, if they fail, the previous ones. Returns false if neither can be opened now.
bool EventPlane::open_again() {
  if (stopping_) {
    step_ = Step::none;
    if (stopped_) std::exchange(stopped_, {})();
    return false;
  }
  const bool fresh = next_.has_value();
  const Plan plan = fresh ? *next_ : plan_;
  if (auto opened = run(plan); !opened) {
    log_error(fresh ? "settings_not_applied" : "event_plane_waits", {{"error", opened.error().to_string()}});
    if (fresh) outcome_ = std::move(opened);
    next_.reset();
    clear();  // a part of them may have been open
    if (!fresh) open_at_ = ports_.loop.now() + kOpenAgain;
    return false;
  }
  plan_ = plan;
  plan_.queue_decisions.clear();
  next_.reset();
  step_ = Step::none;
  watchers_.run(true);
  report(outcome_);
  return false;
}

Result<> EventPlane::run(const Plan& plan) {
  paths_ = std::make_unique<EventPaths>(plan.settings, ports_, storage_);
  PH_TRY(paths_->open(plan.queue_decisions));
  PH_TRY(paths_->connect(plan.broker, plan.tls, line_inputs_));
  line_inputs_.end_unused(*plan.settings, plan.tls);
  PH_TRY(paths_->start());
  paths_->tap()->continue_far(std::exchange(far_waits_, {}));
  tap_.open(*paths_->tap(), paths_->match_topics());
  return {};
}

void EventPlane::report(const Result<>& outcome) {
  for (auto& done : std::exchange(waiting_, {})) done(outcome);
}

}  // namespace ph::node
