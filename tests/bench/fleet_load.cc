// Many idle gateways in one process: the product's own senders, each with its own certificate and connection, and a
// report every 5 s. For `tools/dev bench fleet`.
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
#include "io/descriptor_limit.h"
#include "io/loop.h"
#include "io/tls/pki.h"
#include "io/tls/tls.h"
#include "service/link/upstream.h"

namespace ph {
namespace {

constexpr Duration kTick = 50ms;
constexpr size_t kTicksOfReports = link::kReportInterval / kTick;
constexpr size_t kGatewaysOfSite = 50;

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
    link::Report report{.origin = options.self, .name = name, .site = options.site};
    for (const char* route : {"logs", "sensors", "all"})
      report.routes.push_back({route, "dc", {{"dc", "dc"}}, link::RouteState::ready});
    report.state = {.version = "0.2.0", .architecture = "arm64", .disk_free_bytes = 1ULL << 34};
    all_.push_back({std::move(report), std::make_unique<relay::Upstream>(std::move(options), loop_, loop_,
                                                                         std::vector<port::EventSource*>())});
    return {};
  }

  void run() {
    for (Gateway& gateway : all_) gateway.upstream->start();
    tick(0);
    loop_.run();
  }

 private:
  struct Gateway {
    link::Report report;
    std::unique_ptr<relay::Upstream> upstream;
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
