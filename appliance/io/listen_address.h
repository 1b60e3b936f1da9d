// ListenAddress: keeps a socket at each address of a configured "host:port". Every TCP and UDP listener has one, so
// these rules hold for all of them. docs/listening.md has the reasons. Internal to this room.
//
// - A name means all its addresses, and `localhost` means 127.0.0.1 and ::1. The sockets follow when the name changes.
// - An address that the machine lacks, or a name that does not resolve, is no error. The listener waits, and is in
//   listen_faults() until the machine has one of its addresses.
// - Another obstacle, such as a port in use, is an error of bind() if it leaves no address to serve. Otherwise, and
//   after bind(), it is a fault too, and the address is tried again.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "io/listen_name.h"
#include "io/loop_state.h"
#include "port/network.h"

namespace ph::io {

/// Returns the addresses that a host of a listener means. The lookup of a name may take seconds. Errors: net.name.
Result<Addresses> listen_addresses(const std::string& host);
/// Returns false if this machine does not have the address now.
bool is_own_address(const boost::asio::ip::address& address);
/// Returns why a listener waits if none of `addresses`, those of `host`, is an own one.
std::string absence_text(const std::string& host, const Result<Addresses>& addresses);
/// Lets a socket bind an address that the machine does not have yet. It then works from the moment the address appears.
void permit_absent_address(int descriptor);

/// A socket at one address. Its destructor closes it.
class BoundSocket {
 public:
  virtual ~BoundSocket() = default;
  virtual int descriptor() const = 0;
};

class ListenAddress {
 public:
  struct Opening {
    boost::asio::ip::tcp::endpoint at;
    bool late = false;  // the node runs, so the attempt must not sleep
    /// Whether a listener of this process with the same "host:port" has the address. Unset in bind() of a numeric host,
    /// where the caller knows it.
    std::optional<bool> held;
  };
  /// Returns a bound socket, or errno.
  using Open = std::function<std::expected<std::unique_ptr<BoundSocket>, int>(const Opening&)>;
  using Sockets = std::map<boost::asio::ip::address, std::unique_ptr<BoundSocket>>;
  enum class Transport : uint8_t { tcp, udp };

  ListenAddress(LoopState& loop, port::Endpoint at, Transport transport, Open open);
  ~ListenAddress();
  ListenAddress(const ListenAddress&) = delete;
  ListenAddress& operator=(const ListenAddress&) = delete;

  /// Opens the sockets that can be opened now. Call it once. Errors: net.*.
  Result<> bind();
  /// Repeats that each second. Until this call, any thread may destroy the object if that holds for its sockets.
  void follow();

  /// Returns the endpoint with the port that the kernel has chosen.
  const port::Endpoint& local() const { return at_; }
  const Sockets& sockets() const { return sockets_; }
  const std::string& fault() const { return fault_; }

 private:
  struct Outcome {
    bool serves = false;            // a socket is open at an address that the machine has
    std::optional<Error> obstacle;  // other than an absent address
  };

  Result<Addresses> wanted() const;
  Outcome open_sockets(const Addresses& addresses, bool late, bool asks_siblings);
  bool any_sibling(const std::function<bool(const ListenAddress&)>& test) const;
  bool yields(const boost::asio::ip::address& address) const;
  void note(const Result<Addresses>& addresses, const Outcome& outcome);
  void update();

  port::Endpoint at_;
  const Transport transport_;
  const Open open_;
  std::shared_ptr<ListenName> name_;  // null: the host needs no lookup
  // After bind(), other threads read these two, so they change only under the mutex of the process's listeners.
  Sockets sockets_;
  std::string fault_;  // empty: none
  Instant waits_since_{};
  LoopTimer timer_;
};

}  // namespace ph::io
