#include "io/cluster_host.h"

#include <fcntl.h>

#include <mutex>
#include <system_error>
#include <thread>

#include "io/descriptor.h"

namespace ph::io {
namespace {

class LinuxClusterHost final : public port::ClusterHost {
 public:
  explicit LinuxClusterHost(IoLoop& loop) : loop_(loop) {}
  ~LinuxClusterHost() override {
    const std::lock_guard lock(gate_->mutex);
    gate_->open = false;
  }

  Result<std::unique_ptr<port::Process>> spawn(port::ProcessOptions options) override {
    return spawn_child(loop_, std::move(options));
  }

  // A lookup cannot be cancelled, so its thread is never joined.
  void look_up(const port::Endpoint& name, const std::string& server, Found done) override {
    const auto report = [gate = gate_, &loop = loop_, shared = std::make_shared<Found>(std::move(done))](
                            Result<std::vector<port::Endpoint>> result) {
      const std::lock_guard lock(gate->mutex);
      if (gate->open) loop.post([shared, found = std::move(result)] { (*shared)(found); });
    };
    try {
      std::thread([report, name, server] { report(look_up_records(name, server)); }).detach();
    } catch (const std::system_error& e) {
      report(fail(port::net_errors::name, name.host + ": " + e.what()));
    }
  }

  std::string socket_directory(const std::string& path) override {
    constexpr size_t kShortPathMax = 80;  // an address has 107 characters
    if (path.size() <= kShortPathMax) return path;
    const Descriptor& directory = directories_.emplace_back(::open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    return directory.open() ? "/proc/self/fd/" + std::to_string(directory.get()) : path;
  }

 private:
  struct Gate {
    std::mutex mutex;
    bool open = true;  // the loop exists
  };
  IoLoop& loop_;
  const std::shared_ptr<Gate> gate_ = std::make_shared<Gate>();
  std::vector<Descriptor> directories_;
};

}  // namespace

std::unique_ptr<port::ClusterHost> make_cluster_host(IoLoop& loop) {
  return std::make_unique<LinuxClusterHost>(loop);
}

}  // namespace ph::io
