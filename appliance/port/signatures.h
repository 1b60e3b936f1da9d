// Signatures: signs with the key of this node's certificate, and checks what other nodes have signed against its
// authorities and revocations. io/ implements it over the TLS context of the links, so a reload applies at once.
// Event plane's loop.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"
#include "port/network.h"

namespace ph::port {

class Signatures {
 public:
  struct Own {
    std::vector<std::string> certificates;  // DER, that of the node first; empty: it has none
    WallTime valid_from{};
  };
  struct Signer {
    std::string name;
    CertificateRole role = CertificateRole::none;
    std::string path;  // the verified way to an authority, for standing(); it may be stored
  };
  /// The best one is last.
  enum class Standing : uint8_t { untrusted, expired, revoked, valid };

  virtual ~Signatures() = default;
  virtual Own own() const = 0;
  /// Takes some milliseconds, as does verify(). Errors: tls.*.
  virtual Result<std::string> sign(ByteView text) const = 0;
  /// Checks that an authority of this node has issued the certificates, and that the key of the first one has signed
  /// the text. Dates and revocations are left to standing(). Errors: tls.*, with the reason.
  virtual Result<Signer> verify(std::span<const std::string> certificates, ByteView text, ByteView signature) const = 0;
  /// Judges a verified path by the present time, authorities and revocations. It needs no arithmetic.
  virtual Standing standing(ByteView path) const = 0;
};

}  // namespace ph::port
