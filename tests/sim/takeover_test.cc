// Takeovers in the simulator: two datacenters and their shops, with the product's succession, copy and tables. The
// operator takes over, repeats that and leads back, while nodes crash, links break, and an intruder offers forged and
// old takeovers. A shop must never obey a datacenter after it has learnt that the other one manages.
#include <gtest/gtest.h>

#include <array>
#include <set>

#include "base/base64.h"
#include "service/fleet/standby_copy.h"
#include "sim/seeds.h"
#include "sim/world.h"
#include "support/memory_store.h"
#include "support/plain_crypto.h"

namespace ph::sim::takeovers {
namespace {

constexpr size_t kDatacenters = 2, kNodes = 6;
constexpr std::array kNames = {"fra", "sin", "shop-1", "shop-2", "shop-3", "shop-4"};
constexpr const char* kPlanKey = "plan key";
constexpr const char* kTemplate = "[[upstream]]\nname = \"datacenter\"\n[[upstream]]\nname = \"sin\"\n";

std::string address_of(size_t node) {
  return kNames.at(node) + std::string(":3706");
}

settings::Upstream upstream_to(size_t node, const std::string& name) {
  settings::Upstream out;
  out.name = name;
  out.tls = true;
  out.addresses.emplace_back().address = address_of(node);
  return out;
}

std::string signed_takeover(uint64_t serial, size_t manager, const std::string& key) {
  const fleet::Takeover takeover{serial, kNames.at(manager), {address_of(manager)}, {kNames.at(1 - manager)}};
  fleet::SignedTakeover out{peer::pack(takeover), {}};
  out.signature = test::PlainCrypto().hmac(port::Hash::sha256, key, out.claim());
  return peer::pack(out);
}

class Run;

struct Machine {
  settings::Settings settings;
  test::MemoryStore disk;
  bool cut = false;
  uint64_t learnt = 0;  // the highest serial that it has followed, and has had the time to store
  size_t obeyed = SIZE_MAX;
  std::shared_ptr<Run> run;  // null: it is off
};

struct Site {
  explicit Site(uint64_t seed) : world(seed) {}

  World world;
  std::array<Machine, kNodes> machines;
  std::vector<size_t> managers = {0};  // by the serial of their takeover
};

/// One process. It is wired like daemon/fleet_takeover.cc; the answer to a request for orders names its author.
class Run final : public fleet::SuccessionHost {
 public:
  Run(Site& site, size_t index) : site_(site), index_(index), own_(site.machines.at(index)) {
    succession.configure();
    EXPECT_GE(succession.serial(), own_.learnt) << kNames.at(index) << " has forgotten a takeover";
    tick();
  }
  ~Run() override { process_->alive = false; }

  const settings::Settings& in_use() const override { return own_.settings; }
  bool is_here(const std::string& name) const override { return name == kNames.at(index_); }
  bool connected(const std::string& upstream) const override { return reaches(target_of({upstream})); }
  std::vector<std::string> copied_from() const override { return copy.mark().addresses; }
  void followed() override {
    source_.reset();
    copy.reset();
    ASSERT_LT(succession.serial(), site_.managers.size())
        << "a node follows a takeover that the operator has not signed";
    site_.world.after(10s, process_, [this, serial = succession.serial()] { own_.learnt = serial; });
  }
  void ask(const fleet::Path& path, link::Ask ask, fleet::Way, link::OnAnswer done) override {
    World& world = site_.world;
    const auto finish = [once = std::make_shared<link::OnAnswer>(std::move(done))](const link::Answer& answer) {
      if (*once) std::exchange(*once, nullptr)(answer);
    };
    const size_t to = target_of(path);
    world.after(reaches(to) ? 30s : 1s, process_, [finish] { finish(link::Answer::unavailable("no answer")); });
    if (!reaches(to)) return;
    const auto respond = [&world, finish, caller = process_](const link::Answer& answer) {
      world.after(world.between(1ms, world.random().chance(0.2) ? 20s : 100ms), caller, [=] { finish(answer); });
    };
    Run& other = *site_.machines.at(to).run;
    world.after(world.between(1ms, 100ms), other.process_, [&other, ask, respond] { other.serve(ask, respond); });
  }

 private:
  size_t target_of(const fleet::Path& path) const {
    const auto& all = own_.settings.upstreams;
    const auto named = std::ranges::find(all, path.upstream, &settings::Upstream::name);
    if (named == all.end() && path.addresses.empty()) return index_;  // a reload has removed the upstream
    return (named == all.end() ? path.addresses.front() : named->addresses.front().address) == address_of(0) ? 0 : 1;
  }
  bool reaches(size_t other) const {
    return other != index_ && !own_.cut && site_.machines.at(other).run && !site_.machines.at(other).cut;
  }
  /// Any datacenter gives orders, as one with an intruder would.
  void serve(const link::Ask& ask, const link::OnAnswer& done) {
    if (ask.kind == fleet::kTakeoverAsk) return succession.serve(ask, done);
    if (ask.kind != fleet::kCopyAsk) return done(link::Answer::of(std::to_string(index_)));
    if (!succession.following().manages) return done(link::Answer::unavailable("it stands by"));
    source_.serve(ask, succession.serial(), done);
  }
  void obey(const link::Answer& answer) {
    if (!answer.ok()) return;
    own_.obeyed = std::stoul(answer.body);
    EXPECT_EQ(own_.obeyed, site_.managers.at(succession.serial())) << kNames.at(index_) << " obeys a former manager";
  }
  void tick() {
    site_.world.after(1s, process_, [this] { tick(); });
    EXPECT_GE(succession.serial(), std::exchange(highest_, succession.serial())) << "an old takeover has won";
    succession.tick();
    copy.tick();
    if (succession.following().manages)
      source_.tick(kNames.at(index_), [this] { return fleet::ManagerRow{.takeover = succession.serial()}; });
    if (index_ >= kDatacenters && site_.world.random().chance(0.2))
      succession.ask_manager({.kind = link::Ask::Kind::progress, .origin = kNames.at(index_)}, fleet::Way::link,
                             [this](const link::Answer& answer) { obey(answer); });
  }

  Site& site_;
  const size_t index_;
  Machine& own_;
  uint64_t highest_ = 0;
  ProcessPtr process_ = std::make_shared<Process>();
  Loop loop_{site_.world, process_, site_.world.random().next()};
  Disk disk_{loop_};
  Jobs pool_{loop_};
  test::PlainCrypto crypto_;

 public:
  table::TableStore tables{loop_, disk_, own_.disk};
  const Result<> loaded = tables.load();
  fleet::Succession succession{*this, tables, crypto_, {pool_, loop_}};
  fleet::StandbyCopy copy{*this, succession, tables, loop_, [](const fleet::Receipt&) { return std::string(); }};

 private:
  fleet::CopySource source_{tables, loop_};
};

class Week : public Site {
 public:
  explicit Week(uint64_t seed) : Site(seed) {
    for (size_t i = 0; i < kNodes; ++i) {
      settings::Settings& own = machines.at(i).settings;
      own.node.name = kNames.at(i);
      own.fleet.keys = {security::base64_encode(kPlanKey)};
      own.fleet.enrols = i >= kDatacenters;
      if (i < kDatacenters) own.fleet.issuers = {"issuer"};
      if (i == 0) own.fleet.manager.emplace();
      if (i > 0) own.upstreams = {upstream_to(0, own.fleet.upstream = "datacenter")};
      if (i >= kDatacenters) own.upstreams.push_back(upstream_to(1, "sin"));
      start(i);
    }
    put(fleet::kDocumentsPrefix + std::string("shops"), fleet::encode_row(fleet::Documents{{{"digest", kTemplate}}}));
    put(fleet::kInvitationPrefix + std::string("id"), "token");
    world.run_for(2min);
    EXPECT_TRUE(machines[1].run->tables.scan(fleet::kInvitationPrefix).empty());
  }

  void step() {
    Random& random = world.random();
    const size_t node = random.below(random.chance(0.5) ? kDatacenters : kNodes), action = random.below(10);
    Machine& machine = machines.at(node);
    const std::string name = std::to_string(random.below(20));
    if (action == 0) machine.cut = !machine.cut;
    if (action == 1) machine.run ? crash(machine) : start(node);
    if (action == 2) take_over(1 - managers.back());
    if (action == 3) offer(node, signed_takeover(managers.size(), random.below(kDatacenters), "another key"));
    if (const uint64_t old = random.below(managers.size()); action == 4 && old > 0)
      offer(node, signed_takeover(old, managers.at(old), kPlanKey));
    if (action == 5) put(fleet::kRevokedPrefix + std::to_string(random.next()), "shop-9");
    if (action == 6) put(fleet::kPlanPrefix + name, std::nullopt);
    if (action > 6)
      put(fleet::kPlanPrefix + name, std::string(random.below(random.chance(0.2) ? 120'000 : 99), name[0]));
    world.run_for(world.between(10ms, 40s));
    check_revocations();
  }

  void heal_and_check() {
    for (size_t i = 0; i < kNodes; ++i) {
      machines.at(i).cut = false;
      if (!machines.at(i).run) start(i);
    }
    world.run_for(5min);
    for (size_t i = 0; i < kNodes; ++i) {
      const Machine& machine = machines.at(i);
      EXPECT_EQ(machine.run->succession.following().manages, i == managers.back()) << kNames.at(i);
      if (i >= kDatacenters) {
        EXPECT_EQ(machine.obeyed, managers.back()) << kNames.at(i);
      }
    }
    EXPECT_TRUE(rows(0, fleet::kPlanPrefix) == rows(1, fleet::kPlanPrefix)) << "the copy differs";
    EXPECT_TRUE(std::ranges::includes(rows(1 - managers.back(), fleet::kRevokedPrefix),
                                      rows(managers.back(), fleet::kRevokedPrefix)));
  }

 private:
  using Rows = std::map<std::string, std::string>;

  void start(size_t node) { machines.at(node).run = std::make_shared<Run>(*this, node); }
  void crash(Machine& machine) {
    machine.run.reset();
    machine.disk.cut_power(world.random());
  }
  void offer(size_t node, const std::string& bytes) {
    if (const auto& run = machines.at(node).run) run->succession.offer(bytes, [](const Result<>&) {});
  }
  /// As `fleet promote`: the settings first, and the command ends when the takeover is stored.
  void take_over(size_t node) {
    Machine& machine = machines.at(node);
    if (!machine.run) return;
    machine.settings.fleet.manager.emplace();
    machine.settings.fleet.upstream.clear();
    machine.settings.upstreams.clear();
    machine.run->succession.configure();
    managers.push_back(node);
    offer(node, signed_takeover(managers.size() - 1, node, kPlanKey));
    world.run_for(3s);
  }
  void put(const std::string& key, std::optional<std::string> value) {
    if (const auto& run = machines.at(managers.back()).run)
      run->tables.write(table::replace_row(run->tables, key, std::move(value)), [](const Result<>&) {});
  }
  Rows rows(size_t node, ByteView prefix) const {
    Rows out;
    for (const auto& [key, row] : machines.at(node).run->tables.scan(prefix)) out[key] = row.value;
    return out;
  }
  void check_revocations() {
    for (size_t i = 0; i < kDatacenters; ++i) {
      if (!machines.at(i).run) continue;
      Rows now = rows(i, fleet::kRevokedPrefix);
      EXPECT_TRUE(std::ranges::includes(now, revoked_.at(i))) << kNames.at(i) << " has forgotten a revocation";
      revoked_.at(i) = std::move(now);
    }
  }

  std::array<Rows, kDatacenters> revoked_;
};

TEST(Takeover, no_shop_obeys_a_former_manager_and_the_copy_follows_the_present_one) {
  for_each_seed(kSimCommand, seed_range(number_from("PH_SIM_SEEDS", 40)), [](uint64_t seed) {
    Week week(seed);
    for (int i = 0; i < 60 && !testing::Test::HasFailure(); ++i) week.step();
    week.heal_and_check();
  });
}

}  // namespace
}  // namespace ph::sim::takeovers
