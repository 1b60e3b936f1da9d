// Both ends of the wills of a route, with relays between them that keep the order of their own blocks only.
#include "service/events/remote_wills.h"

#include <gtest/gtest.h>

#include <array>
#include <deque>
#include <ranges>

#include "base/log.h"
#include "codec/event/passed_nodes.h"
#include "service/events/route_wills.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

using Topics = std::set<std::string>;

class Clients final : public port::ClientWills {
 public:
  void connect(uint64_t id, std::string topic) {
    topics[id] = std::move(topic);
    changed_({id});
  }
  void disconnect(uint64_t id) {
    topics.erase(id);
    changed_({id});
  }
  std::vector<uint64_t> list() override { return {std::views::keys(topics).begin(), std::views::keys(topics).end()}; }
  std::optional<Will> find(uint64_t id) const override {
    return topics.contains(id) ? std::optional(Will{.message = {.topic = topics.at(id)}}) : std::nullopt;
  }
  std::shared_ptr<void> watch(std::function<void(const std::vector<uint64_t>&)> changed) override {
    changed_ = std::move(changed);
    return std::make_shared<bool>();
  }
  void revive(uint64_t /*id*/) override {}

  std::map<uint64_t, std::string> topics;

 private:
  std::function<void(const std::vector<uint64_t>&)> changed_;
};

class Subscriber final : public port::MessageSink {
 public:
  void publish(port::Message message, std::move_only_function<void(Result<>)> done) override {
    topics.insert(message.topic);
    done({});
  }
  Topics topics;
};

class TwoSites {
 public:
  struct Relay {
    event::NodeMark mark;
    std::deque<event::Block> queue{};
    bool stalled = false;
  };

  explicit TwoSites(uint64_t seed) : loop_(seed) {
    log_configure(LogLevel::off, false);
    files_.make_directories("/data").value();
    log_ = spool::SegmentLog::open({"r", "/data/spool/r", 1 << 20}, files_, store_, random()).value();
    start_route();
  }
  Random& random() { return loop_.random(); }

  void connect(const std::string& prefix) {
    const uint64_t id = random().next() | 1;
    clients_.connect(id, prefix + "/" + std::to_string(id));
  }
  void disconnect() {
    if (!clients_.topics.empty()) clients_.disconnect(clients_.topics.begin()->first);
  }
  /// After a crash, the clients are gone. After a reload, they are not.
  void restart_site(bool crashed) {
    take_appended();
    if (crashed) clients_.topics.clear();
    start_route();
  }
  void change_relay() {
    take_appended();
    active_ = 1 - active_;
    route_->compare();
  }
  /// A relay of the datacenter has lost blocks, and the site sends its spare copies.
  void resend() {
    take_appended();
    const size_t first = random().below(sent_.size());
    for (size_t i = first; i < std::min(sent_.size(), first + 4); ++i) send(sent_[i], active_);
  }

  void pass(Duration time) {
    for (; time > 0s; time -= 1s) {
      take_appended();
      for (Relay& relay : relays)
        for (int left = 3; left > 0 && !relay.stalled && !relay.queue.empty(); --left) receive(relay);
      loop_.advance(1s);
      const auto granted = [](std::string_view) { return true; };
      wills_.tick({.site_of = [&](const NodeId&) { return RemoteWills::Site{connected_, granted}; },
                   .broker = subscriber_,
                   .retained = [](const std::string&) { return std::nullopt; },
                   .answer = [this](const link::RetainedRequest& request) { answer(request); }});
    }
  }
  Topics published_in_outage() {
    connected_ = false;
    pass(2 * RemoteWills::kPublishAfter);
    return subscriber_.topics;
  }
  Topics granted_wills() const {
    Topics out;
    for (const auto& [id, topic] : clients_.topics)
      if (is_granted(topic)) out.insert(topic);
    return out;
  }
  size_t blocks_sent() const { return sent_.size(); }

  std::array<Relay, 2> relays{Relay{event::NodeMark({}, "relay-a")}, Relay{event::NodeMark({}, "relay-b")}};
  bool both_relays = false;  // the route has a link to each, so all blocks arrive twice

 private:
  static bool is_granted(std::string_view topic) { return !topic.starts_with("denied"); }

  void start_route() {
    const auto block_of = [](const port::Message& message) {
      return event::Block{.kind = event::BlockKind::message, .category = "c", .topic = message.topic};
    };
    route_.emplace(RouteOffers::Route{.category = "c",
                                      .log = log_.get(),
                                      .block_of = block_of,
                                      .has_room = [] { return true; },
                                      .sent = [](uint64_t) { return true; }},
                   site_.id(), clients_, loop_, committer_);
    route_->load(store_).value();
    route_->compare();
  }
  void take_appended() {
    loop_.run_posted();
    const auto cursor = log_->read_from(log_->first_sequence() + sent_.size());
    while (const auto record = cursor->next().value()) {
      send(sent_.emplace_back(event::decode(record->block).value()), active_);
      if (both_relays) send(sent_.back(), 1 - active_);
    }
  }
  void send(event::Block block, size_t relay) {
    event::add_site(block, "shop");
    event::add_node(block, site_).value();
    event::add_node(block, relays.at(relay).mark).value();
    relays.at(relay).queue.push_back(std::move(block));
  }
  void receive(Relay& relay) {
    const event::Block block = std::move(relay.queue.front());
    relay.queue.pop_front();
    if (const auto list = event::unwrap_will_list(block))
      if (const auto request = wills_.take(1, block, *list)) answer(*request);
    if (const auto will = event::unwrap_value(block); will && is_granted(will->message.topic))
      wills_.add(1, *will, {.topic = will->message.topic});
  }
  void answer(const link::RetainedRequest& request) {
    if (both_relays || request.marks.ends_with(relays.at(active_).mark.text())) route_->take(request);
  }

  test::ManualLoop loop_;
  test::ManualDisk disk_{loop_};
  test::MemoryFiles files_;
  test::MemoryStore store_;
  std::unique_ptr<spool::SegmentLog> log_;
  commit::Committer committer_{loop_, disk_, store_};
  event::NodeMark site_{random().node_id(), "shop"};
  Clients clients_;
  std::optional<RouteWills> route_;
  std::vector<event::Block> sent_;
  size_t active_ = 0;
  bool connected_ = true;
  RemoteWills wills_{loop_, committer_};
  Subscriber subscriber_;
};

TEST(RemoteWillsTest, AnOutagePublishesThePresentWillsWhicheverBlocksHaveComeLate) {
  std::vector<uint64_t> wrong;
  for (uint64_t seed = 1; seed <= 500; ++seed) {
    TwoSites sites(seed);
    Random& random = sites.random();
    const bool denies = random.chance(0.3);
    for (int step = 0; step < 30; ++step) {
      if (random.chance(0.5)) sites.connect(denies && random.chance(0.3) ? "denied" : "lamp");
      if (random.chance(0.3)) sites.disconnect();
      if (random.chance(0.1)) sites.restart_site(random.chance(0.5));
      if (random.chance(0.1)) sites.change_relay();
      if (random.chance(0.1)) sites.resend();
      if (random.chance(0.1)) sites.relays.at(random.below(2)).stalled ^= true;
      sites.pass(std::chrono::seconds(random.below(3)));
    }
    for (TwoSites::Relay& relay : sites.relays) relay.stalled = false;
    sites.pass(15min);
    const size_t sent = sites.blocks_sent();
    sites.pass(15min);
    ASSERT_EQ(sites.blocks_sent(), sent) << "the sites do not come to rest, with seed " << seed;
    if (sites.published_in_outage() != sites.granted_wills()) wrong.push_back(seed);
  }
  EXPECT_EQ(wrong.size(), 0U) << testing::PrintToString(wrong);
}

TEST(RemoteWillsTest, AChangeThatArrivesInOrderCostsOneBlock) {
  TwoSites sites(1);
  sites.connect("denied");
  sites.connect("lamp");
  sites.pass(1min);
  const size_t sent = sites.blocks_sent();
  for (int i = 0; i < 10; ++i) {
    sites.connect("lamp");
    sites.pass(5s);
    sites.disconnect();
    sites.pass(5s);
  }
  EXPECT_EQ(sites.blocks_sent() - sent, 20U);
}

TEST(RemoteWillsTest, WillsThatNeverAgreeAndNeverArriveInOrderAreSentRarely) {
  TwoSites sites(1);
  sites.both_relays = true;
  sites.connect("denied");
  sites.connect("lamp");
  sites.pass(1h);
  const size_t sent = sites.blocks_sent();
  sites.pass(1h);
  EXPECT_LT(sites.blocks_sent() - sent, 100U);
  EXPECT_EQ(sites.published_in_outage(), sites.granted_wills());
}

}  // namespace
}  // namespace ph::relay
