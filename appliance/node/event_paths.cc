#include "node/event_paths.h"

#include <algorithm>

#include "core/settings/spool_copies.h"
#include "node/audit_wiring.h"
#include "node/letter_wiring.h"
#include "node/mirrored_logs.h"
#include "node/options.h"
#include "node/queue_decisions.h"
#include "node/spare_handover.h"
#include "node/spare_limits.h"
#include "service/agent/directory_groups.h"
#include "service/agent/split_agent.h"

namespace ph::node {
namespace {

constexpr uint64_t kTrackedFileBytes = 3700;  // measured with two targets after a restart, which needs the most

}  // namespace

EventPaths::EventPaths(SettingsPtr settings, const Ports& ports, Storage& storage)
    : opened_with_(std::move(settings)),
      ports_(ports),
      storage_(storage),
      incarnation_(ports.loop.random().next()),
      routes_(route_rules(settings_.routes)),
      books_(std::make_unique<tally::Books>(storage.id(), ports.loop, storage.committer())),
      seen_(std::make_unique<relay::SeenEvents>(ports.loop, ports.store, storage.committer())),
      queues_(std::make_unique<RouteQueues>(settings_, ports, storage)),
      interest_(std::make_unique<Interest>(settings_, routes_, ports)),
      targets_(std::make_unique<Targets>(settings_)) {}

EventPaths::~EventPaths() {
  for (commit::Participant* p : participants()) storage_.committer().forget(*p);
  disconnect();
}

std::vector<commit::Participant*> EventPaths::participants() const {
  std::vector<commit::Participant*> out{books_.get()};
  if (files_) out.push_back(&files_->sink());
  for (spool::SegmentLog* log : queues_->logs()) out.push_back(log);
  if (receiver_)
    for (commit::Participant* p : receiver_->participants()) out.push_back(p);
  return out;
}

Result<> EventPaths::open(const std::string& queue_decisions) {
  PH_TRY(seen_->load());
  std::vector<std::string> route_names;
  for (const settings::Route& route : settings_.routes) route_names.push_back(route.name);
  seen_->set_routes(route_names);
  PH_ASSIGN(filters_, relay::EntryFilters::open(settings_, ports_.store));
  PH_TRY(books_->load(ports_.store));
  filters_->on_dropped([this](const relay::EntryFilters::Flow& of, uint64_t events) {
    const ByteView origin = of.origin.empty() ? books_->self() : ByteView(of.origin);
    count_filtered(*books_, settings_.routes[of.route].name, origin, of.category, events);
  });
  on_shares_ = directories_on_shares();
  PH_ASSIGN(files_, ReceivedFiles::open(settings_, ports_, storage_));
  PH_TRY(carry_out_queue_decisions(queue_decisions, settings_, routes_, ports_.files, ports_.store, *books_));
  PH_TRY(hand_over_spare_copies(settings_, ports_.files, ports_.store));
  PH_TRY(hand_over_letter_copies(settings_, ports_.store));
  PH_ASSIGN(queues_, RouteQueues::open(settings_, ports_, storage_, *books_, files_ && files_->on_share()));
  PH_TRY(open_agent());
  PH_ASSIGN(interest_, Interest::open(settings_, routes_, ports_, storage_.committer()));
  open_tap();
  return {};
}

std::set<std::string> EventPaths::directories_on_shares() const {
  std::set<std::string> out;
  if (!ports_.shares) return out;
  if (settings_.receiver && ports_.on_share(settings_.receiver->dir)) out.insert(settings_.receiver->dir);
  if (!settings_.agent) return out;
  for (const std::string& directory : agent::source_directories(*settings_.agent))
    if (const auto place = ports_.shares->locate(directory); !place.share.empty() || !place.below.empty())
      out.insert(directory);
  return out;
}

bool EventPaths::has_new_share() const {
  return !std::ranges::includes(on_shares_, directories_on_shares());
}

Result<> EventPaths::open_agent() {
  if (!settings_.agent) {
    storage_.held_files().clear();
    *ports_.broker.agent_bytes = 0;
    return {};
  }
  PH_ASSIGN(agent::AgentOptions options, agent_options(settings_, ports_.machine));
  options.route_of = [this](std::string_view category) { return routes_.of_category(category); };
  options.tail.admit = [this](uint64_t bytes) { return storage_.data_reserve().admit_spare(bytes); };
  for (agent::RouteOptions& route : options.routes)
    route.on_spare = [this] {
      if (spare_limits_) spare_limits_->apply_soon();
    };
  options.run.epoch = incarnation_;
  options.tail.held = &storage_.held_files();
  const auto book_of = [this](const std::string& queue, const std::string& target) {
    return &books_->book(tally::Book::Kind::files, queue, target);
  };
  // Further files wait on disk. A node that ran out of memory would do so again after each start.
  const uint64_t memory = ports_.machine.memory_bytes;
  if (memory > 0) options.files_max = std::min<uint64_t>(options.files_max, memory / 5 * 4 / kTrackedFileBytes);
  PH_ASSIGN(agent_, agent::open_split_agent(options, {ports_.loop, ports_.disk, ports_.files, ports_.make_watcher,
                                                      ports_.store, storage_.dead_letters(), storage_.id(),
                                                      ports_.shares, ports_.lock_on_share, book_of}));
  if (ports_.broker.memory_bytes == 0) return {};
  agent_timer_ = ports_.loop.make_timer();
  measure_agent();
  return {};
}

void EventPaths::measure_agent() {
  *ports_.broker.agent_bytes = agent_->tracked_files() * kTrackedFileBytes;
  agent_timer_->start(2s, [this] { measure_agent(); });
}

void EventPaths::open_tap() {
  std::vector<relay::TapRoute> to;
  for (size_t i = 0; i < settings_.routes.size(); ++i) {
    const settings::Route& route = settings_.routes[i];
    const RouteQueue& queue = queues_->routes()[i];
    to.push_back({route.name, route.category, queue.log.get(), [&queue] { return queue.full(); },
                  [this] { return storage_.data_reserve().room(); }, route.ack == settings::Ack::far,
                  settings::may_copy_spool(settings_, route),
                  [this, &queue, &route](ByteView topic) {
                    return queue.parked_full(route.category, topic, storage_.data_reserve());
                  }});
  }
  tap_ = std::make_unique<relay::Tap>(storage_.id(), std::move(to), interest_->match_topics(), ports_.loop,
                                      storage_.committer(), seen_.get(), filters_.get());
  tap_->use_clock(storage_.clock());
}

std::shared_ptr<const relay::Tap::Match> EventPaths::match_topics() const {
  if (std::ranges::all_of(settings_.routes, [](const auto& r) { return r.topics.empty(); })) return nullptr;
  return std::make_shared<const relay::Tap::Match>(interest_->match_topics());
}

/// Makes a source of marked events for each target that transports them: all but the upstreams of other protocols.
void EventPaths::open_self_tests() {
  for (const settings::Route& r : settings_.routes)
    for (const settings::Target& t : r.to) {
      const auto is_other = [&](const settings::Upstream& u) {
        return u.name == t.name() && u.protocol != settings::Protocol::link;
      };
      if (t.kind != settings::Target::Kind::upstream || std::ranges::none_of(settings_.upstreams, is_other))
        self_tests_.push_back(std::make_unique<relay::SelfTestSource>(r.name, t.name(), storage_.id(), ports_.loop));
    }
}

relay::SelfTestSource* EventPaths::self_test(const std::string& route, const std::string& target) const {
  for (const auto& s : self_tests_)
    if (s->route() == route && s->target() == target) return s.get();
  return nullptr;
}

Result<> EventPaths::open_audit() {
  PH_ASSIGN(auto links, audited_links(settings_));
  PH_ASSIGN(audit_, tally::PathAudit::open({.books = *books_,
                                            .loop = ports_.loop,
                                            .store = ports_.store,
                                            .committer = storage_.committer(),
                                            .node_name = settings_.node.name,
                                            .links = std::move(links),
                                            .sources = sources(),
                                            .targets_of = audited_targets(settings_, routes_),
                                            .run = static_cast<uint32_t>(incarnation_),
                                            .sign_of = signs_of_life(storage_.reports(), storage_.gateways()),
                                            .dead_letters = [this] { return storage_.dead_letters().letters(); }}));
  for (relay::Upstream* link : targets_->links()) link->use_tallies(audit_->outbox(link->name()));
  return {};
}

Result<> EventPaths::open_statements(const EventTls& tls) {
  if (!tls.links || !ports_.make_signatures) return {};
  statements_ = std::make_unique<relay::Statements>(
      relay::Statements::Parts{storage_.id(), settings_.node.name, ports_.loop, ports_.store, storage_.committer(),
                               ports_.make_signatures(tls.receiver ? tls.receiver : tls.links), storage_.desk()});
  for (relay::Upstream* link : targets_->links()) {
    const auto relays = [link](const settings::Route& route) {
      return (route.topics.empty() || !route.categories.empty()) &&
             std::ranges::any_of(route.to, [link](const settings::Target& to) { return to.name() == link->name(); });
    };
    link->use_statements(*statements_, {std::ranges::any_of(settings_.routes, relays), ports_.machine.clock_trusted});
  }
  return statements_->load();
}

Result<> EventPaths::connect(const BrokerSide& broker, EventTls tls, LineInputs& line_inputs) {
  PH_ASSIGN(copies_, open_spool_copies(settings_, ports_, storage_, *queues_, broker.cluster));
  open_self_tests();
  std::vector<port::EventSource*> from = sources();
  for (const auto& s : self_tests_) from.push_back(s.get());
  PH_ASSIGN(targets_, Targets::open({.settings = settings_,
                                     .ports = ports_,
                                     .storage = storage_,
                                     .interest = *interest_,
                                     .queues = *queues_,
                                     .sources = std::move(from),
                                     .files = files_.get(),
                                     .broker = broker.sink,
                                     .tap = tap_.get(),
                                     .tls = tls,
                                     .incarnation = incarnation_,
                                     .cluster = broker.cluster.peers,
                                     .retained = broker.retained}));
  interest_->on_remote_change = [this] {
    if (!targets_->retained()) return;
    targets_->retained()->compare_routes();
    targets_->retained()->compare_wills();
  };
  tap_->on_far_value = [this](Age age) {
    if (targets_->retained()) targets_->retained()->published_value(age);
  };
  targets_->retained()->send = [this](const std::string& body, const auto& selects) {
    if (receiver_ && receiver_->link_input()) receiver_->link_input()->server().compare(body, selects);
  };
  PH_TRY(open_audit());
  PH_TRY(open_statements(tls));
  if (settings_.receiver || !settings_.inputs.empty()) {
    if (settings_.receiver && !settings_.receiver->link.empty()) {
      interest_->open_to_peers(storage_.id(), broker.collect_filters);
      interest_->local()->on_change([this] {
        if (receiver_) receiver_->interest_changed();
      });
      interest_->local()->on_ask([this](size_t upstream, const auto& asked) { targets_->ask(upstream, asked); });
    }
    PH_ASSIGN(receiver_, Receiver::open({.settings = settings_,
                                         .routes = routes_,
                                         .ports = ports_,
                                         .storage = storage_,
                                         .queues = *queues_,
                                         .seen = *seen_,
                                         .filters = *filters_,
                                         .line_inputs = line_inputs,
                                         .files = files(),
                                         .interest = interest_->local(),
                                         .tls = std::move(tls),
                                         .incarnation = incarnation_,
                                         .tallies = audit_.get(),
                                         .commands = targets_->commands(),
                                         .statements = statements_.get()}));
  }
  queues_->on_letter = [this](const std::string& log, link::Range records, const port::DeadLetter& letter) {
    if (receiver_) receiver_->set_aside(log, records, letter);
  };
  // Now that all that wait for it exist: a queue reports at once what a crash may have kept from them.
  queues_->on_far([this](const std::string& log, link::Range records) {
    if (receiver_) receiver_->far_reached(log, records);
    tap_->far_reached(log, records);
  });
  return {};
}

void EventPaths::disconnect() {
  spare_limits_.reset();
  receiver_.reset();
  targets_ = std::make_unique<Targets>(settings_);
  statements_.reset();
  audit_.reset();
  copies_.reset();
}

Result<> EventPaths::start() {
  // First, because it can fail. Connections are accepted in a later iteration of the loop.
  if (receiver_) PH_TRY(receiver_->start());
  if (agent_) agent_->examine_shares();
  targets_->start();
  if (agent_) agent_->start();
  const auto may_free = [this](const std::string& target) {
    return std::ranges::all_of(
        targets_->links(), [&](relay::Upstream* link) { return link->name() != target || link->may_free_spares(); });
  };
  spare_limits_ = std::make_unique<SpareLimits>(
      SpareLimits::Parts{settings_, ports_, storage_.data_reserve(), *queues_, agent_.get(), may_free});
  audit_->start([this] {
    for (relay::Upstream* link : targets_->links()) link->send_tallies();
  });
  return {};
}

void EventPaths::finish() {
  spare_limits_.reset();
  if (audit_) audit_->tick();  // the receivers get a last tally
  targets_->finish();
  if (receiver_) receiver_->stop();
  if (copies_) copies_->announce_stop();
}

void EventPaths::stop(port::Task done) {
  if (ports_.shares) ports_.shares->end_patience();
  targets_->stop();
  if (copies_) copies_->stop();
  const auto sources = queues_->used_sources();
  const auto left = std::make_shared<size_t>(4 + sources.size());
  const auto ended = [left, done = std::make_shared<port::Task>(std::move(done))] {
    if (--*left == 0) (*done)();
  };
  for (spool::ParkingSource* s : sources) s->stop(ended);
  port::WriteBatch released;
  for (spool::SegmentLog* log : queues_->logs()) log->release_sequences(released);
  // Commits end in order, so the last lines of the inputs are then durable.
  storage_.committer().request({}, std::move(released), [ended](const Result<>&) { ended(); });
  files_ ? files_->after_share_commits(ended) : ended();
  audit_ ? audit_->stop(ended) : ended();
  agent_ ? agent_->stop(ended) : ended();
}

bool EventPaths::ended() const {
  const auto committing = [](const commit::Participant* p) { return p->committing(); };
  return !(ports_.shares && ports_.shares->busy()) && !targets_->settling() && !(tap_ && tap_->writing()) &&
         !(copies_ && copies_->writing()) && std::ranges::none_of(participants(), committing) &&
         std::ranges::none_of(queues_->sources(), [](const auto* s) { return s->queues().writing(); });
}

std::vector<port::EventSource*> EventPaths::sources() const {
  std::vector<port::EventSource*> out;
  if (agent_) out = agent_->sources();
  for (spool::ParkingSource* s : queues_->sources()) out.push_back(s);
  return out;
}

}  // namespace ph::node
