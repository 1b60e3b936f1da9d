// The devices of a fleet in the simulator: two datacenters and three shops, with the product's desk, member, tables,
// users and bans. The operator and the links are models. The checks use only logins, and the rows of the list.
#include <gtest/gtest.h>

#include <array>

#include "core/security/device_login.h"
#include "service/fleet/device_list.h"
#include "service/fleet/member_devices.h"
#include "sim/cluster_tables.h"
#include "sim/seeds.h"
#include "store/access/access_store.h"
#include "support/plain_crypto.h"

namespace ph::sim {
namespace {

class DeviceSim : public TableCluster {
 public:
  static constexpr size_t kDatacenters = 2, kNodes = 5;

  struct Credential {
    size_t shop = 0;
    std::string name;
    std::string secret;    // empty: a certificate of `pki issue`, which no addition names
    bool forged = false;   // the operator has not signed it
    bool revoked = false;  // a manager has confirmed that
    bool worked = false;
    bool ended = false;  // its shop has learnt of the revocation
  };

  explicit DeviceSim(uint64_t seed, bool metered = false) : TableCluster(seed, kNodes, 0), metered_(metered) {
    for (size_t node = 0; node < kNodes; ++node) restart(node);
    tick();
  }
  ~DeviceSim() {
    for (auto& part : parts_) part.reset();
  }

  static std::string shop_name(size_t node) { return "shop-" + std::to_string(node); }
  fleet::DeviceDesk& desk() { return *parts_[manager]->desk; }
  fleet::MemberDevices& member(size_t shop) { return *parts_[shop]->member; }

  void restart(size_t node) {
    end_links(node);
    parts_[node].reset();
    cut_power(node);
    start(node);
    Parts& own = *(parts_[node] = std::make_unique<Parts>());
    Loop& loop = members[node].run->loop;
    const fleet::Jobs jobs{own.jobs, loop};
    if (node < kDatacenters) {
      own.desk.emplace(fleet::DeviceDesk::Parts{store(node), no_contacts_, jobs,
                                                [this, node] { return manager == node; },
                                                [](const std::string&) { return false; }});
      return;
    }
    own.access.emplace(loop, store(node), security::PolicyData{}, [this, node](const security::PolicyPtr& policy) {
      parts_[node]->policy = policy;
      check_logins(node);
    });
    own.member.emplace(store(node), crypto_, jobs, std::bind_front(&DeviceSim::ask, this, node));
    configure(node);
  }

  /// Ends the open requests of a shop, or all those at a datacenter.
  void end_links(size_t node) {
    for (size_t shop = kDatacenters; shop < kNodes; ++shop)
      if (node == shop || node == manager)
        for (const auto& end : std::exchange(open_[shop], {})) end(link::Answer::unavailable("the link has ended"));
  }

  /// Replaces the rows of the devices at a datacenter, as a copy or a restore does.
  void overwrite(size_t node, const table::Rows& rows) {
    table::Transaction change;
    for (const auto& [key, row] : store(node).scan("x/f/"))
      if (!rows.contains(key)) change.remove(key);
    for (const auto& [key, row] : rows) {
      const table::Row* const own = store(node).find(key);
      if (key.starts_with("x/f/") && (!own || own->value != row.value)) change.put(key, row.value);
    }
    store(node).write(std::move(change), [](const Result<>&) {});
    world.run_for(2s);
  }

  void take_over() {
    end_links(manager);
    manager = 1 - manager;
    for (size_t shop = kDatacenters; shop < kNodes; ++shop) configure(shop);
  }

  /// Returns the index of a new credential, with a certificate or a password.
  size_t make(size_t shop, const std::string& name, bool password) {
    std::string secret = std::to_string(credentials.size());
    secret.resize(fleet::kDeviceTokenSize, '.');
    if (password) secret += security::certificate_user("password " + secret).hash.to_string();
    credentials.push_back({shop, name, secret});
    return credentials.size() - 1;
  }

  fleet::SignedDevices sign(size_t index) {
    const Credential& one = credentials[index];
    const bool certificate = one.secret.size() == fleet::kDeviceTokenSize;
    const std::string id = crypto_.digest(port::Hash::sha256, one.secret).substr(0, fleet::kDeviceIdBytes);
    world.run_for(2ms);
    fleet::SignedDevices out{
        peer::pack(
            fleet::DeviceBatch{shop_name(one.shop), desk().now(), {}, {{one.name, id, certificate ? one.secret : ""}}}),
        one.forged ? "forged" : "signed",
        {{}, peer::pack(fleet::DeviceSecrets{{one.secret}})}};
    signed_ever.push_back(out);
    return out;
  }

  void apply(const fleet::SignedDevices& devices, bool replace) {
    desk().add({{devices}, replace}, [](const Result<fleet::AddedDevices>&) {});
    world.run_for(1s);
  }

  void revoke(size_t shop, const std::string& name) {
    const fleet::BookedDevice before = desk().book().device(shop_name(shop), name);
    desk().revoke({shop_name(shop)}, name, [this, shop, name, id = before.id](const Result<uint64_t>& done) {
      for (Credential& one : credentials)
        if (done && one.shop == shop && one.name == name &&
            (one.secret.empty() || (!id.empty() && crypto_.digest(port::Hash::sha256, one.secret).starts_with(id))))
          one.revoked = true;
    });
    world.run_for(1s);
  }

  bool works(const Credential& one, size_t shop) const {
    using By = security::DeviceLogin::By;
    const security::Policy& policy = *parts_[shop]->policy;
    if (policy.bans().find({.username = one.name}, std::nullopt, world.wall())) return false;
    if (one.secret.size() > fleet::kDeviceTokenSize) {
      const security::User* const user = policy.user(one.name);
      return user && one.secret.ends_with(user->hash.to_string()) &&
             !security::is_ended_login(policy, {By::password, {}, one.name}, world.wall());
    }
    const std::string named = one.secret.empty() ? one.name : security::device_common_name(one.name, one.secret);
    return !security::is_ended_login(policy, {By::certificate, named, one.name}, world.wall());
  }

  size_t manager = 0;
  std::vector<Credential> credentials;
  std::vector<fleet::SignedDevices> signed_ever;
  double answers_lost = 0;
  double intrusions = 0;  // the chance that an answer has any addition that was ever signed, and no revocation
  uint64_t bytes = 0, requests = 0;

 private:
  struct Parts {
    test::LoopJobs jobs;
    security::PolicyPtr policy;
    std::optional<fleet::DeviceDesk> desk;
    std::optional<access::AccessStore> access;
    std::optional<fleet::MemberDevices> member;
  };

  void configure(size_t shop) {
    member(shop).configure({.trust = {shop_name(shop), "keys", [](ByteView, ByteView mark) { return mark == "signed"; },
                                      [](ByteView box) { return Result<std::string>(std::string(box)); }},
                            .enabled = true,
                            .poll = metered_ ? 10min : 1min,
                            .metered = metered_});
  }

  void tick() {
    world.after(1s, nullptr, [this] { tick(); });
    for (const auto& part : parts_) part->desk ? part->desk->tick() : part->member->tick();
  }

  void ask(size_t shop, const link::Ask& request, link::OnAnswer done) {
    const auto once = std::make_shared<link::OnAnswer>(std::move(done));
    const auto end = [this, once, process = members[shop].run->process](const link::Answer& answer) {
      if (*once)
        world.after(world.between(1ms, 200ms), process,
                    [call = std::exchange(*once, nullptr), answer] { call(answer); });
    };
    if (members[shop].cut) return end(link::Answer::unavailable("no link"));
    ++requests;
    bytes += request.body.size();
    open_[shop].emplace_back(end);
    world.after(world.between(1ms, 200ms), members[manager].run->process, [this, request, end, to = manager] {
      parts_[to]->desk->serve(request, [this, end, kind = request.kind](link::Answer answer) {
        bytes += answer.body.size();
        if (kind == fleet::kDevicesAsk && answer.ok() && world.random().chance(intrusions)) intrude(answer);
        end(world.random().chance(answers_lost) ? link::Answer::unavailable("the link has ended") : answer);
      });
    });
  }

  /// The position is unknown to the manager, so the shop reads the true log afterwards.
  void intrude(link::Answer& answer) {
    fleet::DevicesAnswer forged{.position = {1, world.random().next()}};
    for (const fleet::SignedDevices& each : signed_ever)
      if (world.random().chance(0.3)) forged.changes.push_back({.added = each, .taken = {0}});
    answer.body = peer::pack(forged);
  }

  /// Runs at each change of a shop's users or bans. A shop has learnt of a revocation when it refuses the credential
  /// for its name.
  void check_logins(size_t shop) {
    for (Credential& one : credentials) {
      const bool now = works(one, shop);
      const std::string label = one.name + " of " + shop_name(one.shop) + " with " + one.secret.substr(0, 4);
      EXPECT_FALSE(now && !one.secret.empty() && (one.forged || one.shop != shop)) << label << " at " << shop;
      if (one.shop != shop) continue;
      EXPECT_FALSE(now && one.ended) << label << " works again after its revocation";
      const bool banned =
          parts_[shop]->policy->bans().find({.username = one.name}, std::nullopt, world.wall()) != nullptr;
      one.ended = one.ended || (one.revoked && one.worked && banned);
      one.worked = now;
    }
  }

  const bool metered_;
  test::PlainCrypto crypto_;
  fleet::Registry no_contacts_;
  std::array<std::unique_ptr<Parts>, kNodes> parts_;
  std::array<std::vector<std::function<void(const link::Answer&)>>, kNodes> open_;
};

void draw_device_operation(DeviceSim& sim, table::Rows& backup) {
  Random& random = sim.world.random();
  const size_t shop = DeviceSim::kDatacenters + random.below(3);
  const std::string name = "device-" + std::to_string(random.below(3));
  const size_t any = random.below(sim.credentials.size());
  switch (random.below(12)) {
    case 0:
    case 1:
    case 2: {
      const size_t made = sim.make(shop, name, random.chance(0.5));
      sim.credentials[made].forged = random.chance(0.1);
      const fleet::SignedDevices devices = sim.sign(made);
      if (!sim.credentials[made].forged) sim.apply(devices, random.chance(0.7));
      return;
    }
    case 3:  // a pipeline signs an old table again
      if (const auto& one = sim.credentials[any]; !one.secret.empty() && !one.forged)
        sim.apply(sim.sign(any), random.chance(0.3));
      return;
    case 4:
    case 5:
      return sim.revoke(shop, name);
    case 6:
      sim.members[shop].cut = !sim.members[shop].cut;
      return sim.end_links(shop);
    case 7:
      return sim.restart(random.below(DeviceSim::kNodes));
    case 8:
      backup = sim.rows(sim.manager);
      return sim.overwrite(1 - sim.manager, backup);
    case 9:
      return sim.take_over();
    case 10:
      sim.overwrite(sim.manager, backup);
      return sim.restart(sim.manager);
    default:
      return sim.world.run_for(random.jitter(10s));
  }
}

TEST(DeviceSeeds, a_revoked_credential_never_works_again_at_a_shop_that_has_learnt_of_it) {
  size_t ended = 0;
  for_each_seed(kClusterCommand, seed_range(number_from("PH_SIM_SEEDS", 30)), [&](uint64_t seed) {
    DeviceSim sim(seed);
    for (size_t shop = DeviceSim::kDatacenters; shop < DeviceSim::kNodes; ++shop)
      sim.credentials.push_back({.shop = shop, .name = "device-0", .worked = true});
    sim.answers_lost = 0.1;
    sim.intrusions = seed % 2 == 0 ? 0.2 : 0;
    table::Rows backup;
    for (int step = 0; step < 150; ++step) draw_device_operation(sim, backup);
    sim.answers_lost = sim.intrusions = 0;
    for (auto& member : sim.members) member.cut = false;
    sim.world.run_for(30s);
    for (const DeviceSim::Credential& one : sim.credentials) ended += one.ended ? 1 : 0;
    // After any loss in the datacenters, each further change arrives within 10 s, and the list shows it.
    for (size_t shop = DeviceSim::kDatacenters; shop < DeviceSim::kNodes; ++shop) {
      for (const char* name : {"device-0", "device-1", "device-2"}) sim.revoke(shop, name);
      const size_t fresh = sim.make(shop, "device-0", seed % 3 == 0);
      sim.apply(sim.sign(fresh), true);
      sim.world.run_for(9s);
      for (size_t i = 0; i < sim.credentials.size(); ++i)
        EXPECT_TRUE(sim.credentials[i].shop != shop || sim.works(sim.credentials[i], shop) == (i == fresh)) << i;
      fleet::for_each_device(sim.desk(), DeviceSim::shop_name(shop),
                             [](const fleet::ListedDevice& device) { EXPECT_FALSE(device.pending) << device.name; });
    }
  });
  EXPECT_GT(ended, 0U);
}

TEST(DeviceScenario, flapping_devices_cost_a_metered_link_little) {
  const RunningSeed running(kClusterCommand, 1);
  DeviceSim sim(1, true);
  constexpr size_t kShop = DeviceSim::kDatacenters, kDevices = 20;
  for (size_t i = 0; i < kDevices; ++i)
    sim.apply(sim.sign(sim.make(kShop, "device-" + std::to_string(i), false)), false);
  for (size_t other = kShop + 1; other < DeviceSim::kNodes; ++other) {
    sim.members[other].cut = true;
    sim.end_links(other);
  }
  const auto flap = [&sim](Duration time) {
    for (const Instant end = sim.world.now() + time; sim.world.now() < end; sim.world.run_for(1s)) {
      const std::string device = "device-" + std::to_string(sim.world.random().below(kDevices));
      sim.member(kShop).visited(device, {});
      sim.member(kShop).visited(device, "tcp_closed");
    }
  };
  flap(2h);
  sim.bytes = sim.requests = 0;
  flap(6h);
  EXPECT_LE(sim.requests, 20U) << "two requests for changes in an hour, and about one report";
  EXPECT_LT(sim.bytes, 7000U);
}

TEST(DeviceScenario, the_log_keeps_only_the_changes_that_count) {
  const RunningSeed running(kClusterCommand, 1);
  DeviceSim sim(1);
  constexpr size_t kShop = DeviceSim::kDatacenters;
  sim.apply(sim.sign(sim.make(kShop, "first", true)), false);
  for (int i = 0; i < 100; ++i) {
    sim.revoke(kShop, "second");
    sim.apply(sim.sign(sim.make(kShop, "second", false)), true);
  }
  sim.world.run_for(10s);
  EXPECT_LE(sim.desk().book().log(DeviceSim::shop_name(kShop)).changes.size(), fleet::DeviceBook::kChangesKept + 2);
  EXPECT_TRUE(sim.works(sim.credentials.front(), kShop) && sim.works(sim.credentials.back(), kShop));
}

}  // namespace
}  // namespace ph::sim
