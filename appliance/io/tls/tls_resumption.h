// Resumption of TLS sessions (docs/tls.md): the tickets of a server, and the saved sessions of a client. Both belong to
// a TlsMaterial, so all threads share them, and a reload of certificates or revocation lists ends all of them.
//
// A ticket is only read by the process that wrote it:
//   sized   ticket of mbedTLS, with the secret of the session; its key changes daily
//   12      nonce
//   16      tag
//   rest    TlsPeer, encrypted with AES-GCM; the ticket of mbedTLS is the associated data
#pragma once

#include <array>
#include <chrono>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "io/tls/mbed.h"
#include "port/network.h"

namespace ph::io {

/// Maximum time from a full handshake to its last resumption.
inline constexpr std::chrono::seconds kResumableFor = std::chrono::days(1);

/// The result of a full handshake. Resumed sessions inherit it, because they exchange no certificates.
struct TlsPeer {
  std::array<std::string, 4> names;  // by port::CertificateField; empty without a certificate
  port::CertificateRole role = port::CertificateRole::none;
  std::string key;  // as port::Peer::certificate_key
  bool tls13 = false;
  /// Not later than the end of any certificate or revocation list that the verification has used.
  std::chrono::sys_seconds resumable_until{};
  // The verified path, as hashes, for TlsMaterial::refusal_of().
  uint64_t anchor = 0;  // of the trusted authority
  uint64_t issuer = 0;  // of the peer's own certificate
  std::vector<uint64_t> certificates;
  std::chrono::sys_seconds valid_until = std::chrono::sys_seconds::max();
};

class TlsTickets {
 public:
  /// Creates the keys. Returns 0 or an mbedTLS code.
  int setup(mbed::Generator& generator);
  /// Writes a ticket. Returns its size, or 0 if it does not fit.
  size_t write(const mbedtls_ssl_session* session, const TlsPeer& peer, std::span<unsigned char> into);
  /// Fills `session` and returns the peer if the ticket is authentic, of this version of TLS, and not expired.
  std::optional<TlsPeer> read(ByteView ticket, bool tls13, mbedtls_ssl_session* session);

 private:
  mbed::Tickets library_;
  std::mutex mutex_;
  mbed::Gcm peer_key_;  // under mutex_
};

class SavedTlsSessions {
 public:
  /// When there are more, the oldest one is evicted, which costs one full handshake.
  static constexpr size_t kSessionsMax = 1024;

  struct Entry {
    std::string server;  // name and address
    TlsPeer peer;
    mbed::SavedSession session;
  };
  void save(std::unique_ptr<Entry> entry);
  /// Removes and returns a session with this server; null without one. If its resumption fails, it is not tried again.
  std::unique_ptr<Entry> take(const std::string& server);

 private:
  std::mutex mutex_;
  std::deque<std::unique_ptr<Entry>> entries_;  // newest first
};

}  // namespace ph::io
