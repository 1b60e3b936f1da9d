// LineServer: the protocol of an [[input]]. It passes lines to the gate of its input. node/line_inputs.cc lists the
// protocols. Event plane's loop.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "core/security/address.h"
#include "port/crypto.h"
#include "service/events/line_gate.h"

namespace ph::relay {

class LineServer {
 public:
  virtual ~LineServer() = default;
  /// The gate may have room, or a writer, again.
  virtual void resume() = 0;
  /// Passes on the lines that it has, and accepts no further ones.
  virtual void close() = 0;
  /// Brings the counters of the gate up to date.
  virtual void count() = 0;
};

/// The content of the files that the settings of an input name.
struct InputMaterial {
  std::shared_ptr<port::TlsContext> tls;       // null: plain TCP
  std::map<std::string, std::string> secrets;  // by the name of their token
  bool lost_tokens = false;                    // its last token was removed, so it admits nobody
  bool operator==(const InputMaterial&) const = default;
};

/// The referenced objects outlive the server, but the context does not.
struct LineServerContext {
  const settings::LineInput& settings;
  const InputMaterial& material;
  LineGate& gate;
  port::Loop& loop;
  port::Network& network;
  port::KeyedStore& store;
  commit::Committer& committer;
  const port::Crypto& crypto;
  LaneThreads lanes{};
};

/// Returns a server that listens. Errors: net.*, of the store.
using OpenLineServer = Result<std::unique_ptr<LineServer>> (*)(const LineServerContext& context);

/// The addresses that `allow_from` permits.
class AllowedSenders {
 public:
  static constexpr std::string_view kRefusal = "input.allow_from lacks this address";

  explicit AllowedSenders(const settings::LineInput& input) : all_(input.allow_from.empty()) {
    for (const std::string& text : input.allow_from)
      if (const auto network = security::parse_network(text)) networks_.push_back(*network);
  }

  /// `peer` is an address with its port.
  bool contain(ByteView peer) const {
    if (all_) return true;
    const auto address = security::address_of_peer(peer);
    return address && std::ranges::any_of(networks_, [&](const auto& network) { return network.contains(*address); });
  }

 private:
  bool all_;
  std::vector<security::Network> networks_;
};

}  // namespace ph::relay
