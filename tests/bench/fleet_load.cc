// Many idle gateways in one process: the product's own senders, each with its own certificate and connection, and a
// report every 5 s. Each one also makes the requests of a fleet agent, and subscribes to commands. For `tools/dev bench
// fleet`.
//
//   fleet_load HOST:PORT AUTHORITY FIRST COUNT
//
// The gateways are gw-FIRST and those after it. The authority in the directory issues their missing certificates. The
// program prints "ready R" once a second, and ends with its standard input.
#include <poll.h>

#include <cstdio>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "base/log.h"
#include "core/fleet/plan.h"
#include "io/descriptor_limit.h"
#include "io/loop.h"
#include "io/tls/pki.h"
#include "io/tls/tls.h"
#include "service/link/command_inbox.h"
#include "service/link/upstream.h"

namespace ph {
namespace {

constexpr Duration kTick = 50ms;
constexpr size_t kTicksOfReports = link::kReportInterval / kTick;
constexpr Duration kPoll = 1min;
constexpr Duration kApplyTime = 1s;
constexpr size_t kGatewaysOfSite = 50;

/// Makes the requests of host::FleetAgent with its default timers. It verifies no plan and changes no file.
class Agent {
 public:
  Agent(port::Loop& loop, relay::Requester& requester, std::string name, std::shared_ptr<port::TlsContext> tls)
      : loop_(loop), requester_(requester), name_(std::move(name)), tls_(std::move(tls)) {}

  void report_after(Duration pause) {
    timer_->start(
        pause, [this] { ask(Kind::progress, peer::pack(progress_), nullptr, [this](ByteView body) { obey(body); }); });
  }

 private:
  using Kind = link::Ask::Kind;
  using enum fleet::Phase;

  void ask(Kind kind, std::string body, std::shared_ptr<port::TlsContext> alone, std::function<void(ByteView)> then) {
    requester_.ask_alone({.kind = kind, .origin = name_, .body = std::move(body)}, std::move(alone),
                         [this, then](const link::Answer& answer) {
                           answer.ok() ? then(answer.body) : report_after(loop_.random().jitter(kPoll));
                         });
  }
  void enter(fleet::Phase phase, Duration pause = {}) {
    progress_.phase = phase;
    report_after(pause);
  }
  void obey(ByteView body) {
    const auto orders = peer::unpack<fleet::Orders>(body).value();
    if (const auto plan = fleet::read_plan(orders.plan)) {
      progress_.serial = plan->serial;
      template_ = plan->configuration;
      enter(loading);
    } else if (progress_.phase == loading) {
      ask(Kind::document, peer::pack(fleet::PieceRequest{template_}), nullptr, [this](ByteView) { enter(ready); });
    } else if (progress_.phase == ready && orders.proceed) {
      enter(applying, kApplyTime);
    } else if (progress_.phase == applying) {
      ask(Kind::standing, peer::pack(fleet::StandingRequest{}), tls_, [this](ByteView) { enter(done); });
    } else {
      report_after(loop_.random().jitter(kPoll));
    }
  }

  port::Loop& loop_;
  relay::Requester& requester_;
  const std::string name_;
  const std::shared_ptr<port::TlsContext> tls_;
  const std::unique_ptr<port::Timer> timer_ = loop_.make_timer();
  fleet::Progress progress_;
  std::string template_;
};

/// Stands for the disks and brokers of all gateways: it accepts each write and each command, and keeps nothing.
class Discard final : public port::KeyedStore, public port::DiskQueue, public port::MessageSink {
 public:
  explicit Discard(port::Loop& loop) : loop_(loop) {}
  Result<std::optional<std::string>> get(ByteView) override { return std::nullopt; }
  Result<> scan_from(ByteView, ByteView, const std::function<bool(ByteView, ByteView)>&) override { return {}; }
  Result<> write(const port::WriteBatch&, bool) override { return {}; }
  void run(port::Task job, port::Task done) override {
    job();
    loop_.post(std::move(done));
  }
  void publish(port::Message, std::move_only_function<void(Result<>)> done) override {
    loop_.post([done = std::move(done)]() mutable { done({}); });
  }

 private:
  port::Loop& loop_;
};

class Gateways {
 public:
  Result<> add(const port::Endpoint& receiver, const std::string& authority, size_t number) {
    const std::string name = "gw-" + std::to_string(number), files = authority + "/" + name;
    if (!std::filesystem::exists(files + ".crt")) PH_TRY(io::pki_issue(authority, {.name = name}));
    relay::UpstreamOptions options{.name = "dc",
                                   .addresses = {{receiver, 1}},
                                   .self = loop_.random().node_id(),
                                   .node_name = name,
                                   .site = "site-" + std::to_string(number / kGatewaysOfSite),
                                   .incarnation = loop_.random().next()};
    PH_ASSIGN(options.tls, io::make_tls_client({.ca_file = authority + "/ca.crt",
                                                .certificate_file = files + ".crt",
                                                .key_file = files + ".key",
                                                .resumes = true}));
    // The reload of a real gateway ends its saved sessions, so its confirmation needs a full handshake.
    io::TlsOptions fresh = options.tls->options();
    fresh.resumes = false;
    PH_ASSIGN(auto for_confirmations, io::make_tls_client(fresh));
    link::Report report{.origin = options.self, .name = name, .site = options.site};
    for (const char* route : {"logs", "sensors", "all"})
      report.routes.push_back({route, "dc", {{"dc", "dc"}}, link::RouteState::ready});
    report.state = {.version = "0.2.0", .architecture = "arm64", .disk_free_bytes = 1ULL << 34};
    auto upstream =
        std::make_unique<relay::Upstream>(std::move(options), loop_, loop_, std::vector<port::EventSource*>());
    auto agent = std::make_unique<Agent>(loop_, upstream->requester(), name, std::move(for_confirmations));
    auto commands = std::make_unique<relay::CommandSwitch>(relay::CommandSwitch::Options{.node_name = name}, loop_);
    auto inbox = std::make_unique<relay::CommandInbox>(
        relay::CommandInbox::Options{"dc", report.site, {{"gateways/{node}/#"}, {"all/#"}}}, *commands,
        relay::CommandQueue::Parts{loop_, discard_, committer_, discard_});
    upstream->use_commands(*commands, inbox.get());
    all_.emplace_back(std::move(report), std::move(commands), std::move(inbox), std::move(upstream), std::move(agent));
    return {};
  }

  void run() {
    for (Gateway& gateway : all_) {
      gateway.inbox->start();
      gateway.upstream->start();
      gateway.agent->report_after(Duration(loop_.random().below(kPoll.count())));
    }
    tick(0);
    loop_.run();
  }

 private:
  struct Gateway {
    link::Report report;
    std::unique_ptr<relay::CommandSwitch> commands;
    std::unique_ptr<relay::CommandInbox> inbox;
    std::unique_ptr<relay::Upstream> upstream;
    std::unique_ptr<Agent> agent;
  };

  void tick(size_t number) {
    timer_->start(kTick, [this, number] { tick(number + 1); });
    if (pollfd input{.fd = 0, .events = POLLIN, .revents = 0}; ::poll(&input, 1, 0) > 0) return loop_.stop();
    for (size_t i = number % kTicksOfReports; i < all_.size(); i += kTicksOfReports) {
      all_[i].report.serial = loop_.random().next();
      link::Reports reports;
      reports.set_own(all_[i].report, loop_.now());
      all_[i].upstream->report(reports);
    }
    if (number % (1s / kTick) != 0) return;
    std::printf("ready %td\n", std::ranges::count_if(all_, [](const Gateway& gateway) {
                  return gateway.upstream->status().receivers.front().state == link::ReceiverState::ready;
                }));
    (void)std::fflush(stdout);
  }

  io::IoLoop loop_;
  Discard discard_{loop_};
  commit::Committer committer_{loop_, discard_, discard_};
  std::unique_ptr<port::Timer> timer_ = loop_.make_timer();
  std::vector<Gateway> all_;
};

Result<> run(const std::vector<std::string>& arguments) {
  if (arguments.size() != 4) return fail("usage", "fleet_load HOST:PORT AUTHORITY FIRST COUNT");
  PH_ASSIGN(const port::Endpoint receiver, port::parse_endpoint(arguments[0]));
  const size_t first = std::stoul(arguments[2]), count = std::stoul(arguments[3]);
  if (io::raise_descriptor_limit() < count + 100) return fail("usage", "too few descriptors");
  Gateways gateways;
  for (size_t number = first; number < first + count; ++number) PH_TRY(gateways.add(receiver, arguments[1], number));
  gateways.run();
  return {};
}

}  // namespace
}  // namespace ph

int main(int argc, char** argv) {
  ph::log_set_level(ph::LogLevel::off);
  const ph::Result<> outcome = ph::run({argv + 1, argv + argc});
  if (!outcome) (void)std::fprintf(stderr, "%s\n", outcome.error().to_string().c_str());
  return outcome ? 0 : 2;
}
