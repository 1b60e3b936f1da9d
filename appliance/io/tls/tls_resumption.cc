#include "io/tls/tls_resumption.h"

#include <algorithm>

#include "base/coding.h"
#include "io/clock.h"
#include "io/random_seed.h"

namespace ph::io {
namespace {

constexpr size_t kTicketKeyBytes = 32, kTicketNonceBytes = 12, kTicketTagBytes = 16;

const unsigned char* gcm_input(ByteView bytes) {
  return reinterpret_cast<const unsigned char*>(bytes.data());
}

unsigned char* gcm_output(std::string& bytes) {
  return reinterpret_cast<unsigned char*>(bytes.data());
}

bool resumable(const TlsPeer& peer) {
  return std::chrono::floor<std::chrono::seconds>(wall_now()) < peer.resumable_until;
}

std::string encode_tls_peer(const TlsPeer& peer) {
  std::string out;
  for (const std::string& name : peer.names) put_sized(out, name);
  put_fixed(out, static_cast<uint8_t>(peer.role));
  put_sized(out, peer.key);
  put_fixed<uint8_t>(out, peer.tls13 ? 1 : 0);
  put_fixed<int64_t>(out, peer.resumable_until.time_since_epoch().count());
  put_fixed<int64_t>(out, peer.valid_until.time_since_epoch().count());
  for (const uint64_t hash : {peer.anchor, peer.issuer}) put_fixed(out, hash);
  for (const uint64_t hash : peer.certificates) put_fixed(out, hash);
  return out;
}

TlsPeer decode_tls_peer(ByteView authentic) {
  Reader in(authentic);
  TlsPeer peer;
  for (std::string& name : peer.names) name = in.sized();
  peer.role = static_cast<port::CertificateRole>(in.fixed<uint8_t>());
  peer.key = in.sized();
  peer.tls13 = in.fixed<uint8_t>() != 0;
  peer.resumable_until += std::chrono::seconds(in.fixed<int64_t>());
  peer.valid_until = std::chrono::sys_seconds(std::chrono::seconds(in.fixed<int64_t>()));
  peer.anchor = in.fixed<uint64_t>();
  peer.issuer = in.fixed<uint64_t>();
  while (in.ok() && !in.at_end()) peer.certificates.push_back(in.fixed<uint64_t>());
  return peer;
}

}  // namespace

int TlsTickets::setup(mbed::Generator& generator) {
  mbed::Secret key;
  if (int code = mbedtls_ctr_drbg_random(generator.get(), key.bytes, kTicketKeyBytes)) return code;
  if (int code = mbedtls_gcm_setkey(peer_key_.get(), MBEDTLS_CIPHER_ID_AES, key.bytes, 8 * kTicketKeyBytes))
    return code;
  return mbedtls_ssl_ticket_setup(library_.get(), mbedtls_ctr_drbg_random, generator.get(), MBEDTLS_CIPHER_AES_256_GCM,
                                  kResumableFor.count());
}

size_t TlsTickets::write(const mbedtls_ssl_session* session, const TlsPeer& peer, std::span<unsigned char> into) {
  const ByteView inner(reinterpret_cast<const char*>(into.data()), mbed::write_ticket(library_, session, into));
  if (inner.empty()) return 0;
  const std::string nonce = random_bytes(kTicketNonceBytes), plain = encode_tls_peer(peer);
  std::string sealed(plain.size(), '\0'), tag(kTicketTagBytes, '\0');
  if (const std::lock_guard lock(mutex_);
      mbedtls_gcm_crypt_and_tag(peer_key_.get(), MBEDTLS_GCM_ENCRYPT, plain.size(), gcm_input(nonce), nonce.size(),
                                gcm_input(inner), inner.size(), gcm_input(plain), gcm_output(sealed), tag.size(),
                                gcm_output(tag)) != 0)
    return 0;
  std::string ticket;
  put_sized(ticket, inner);
  ticket.append(nonce).append(tag).append(sealed);
  return ticket.size() > into.size() ? 0 : ticket.copy(reinterpret_cast<char*>(into.data()), ticket.size());
}

std::optional<TlsPeer> TlsTickets::read(ByteView ticket, bool tls13, mbedtls_ssl_session* session) {
  Reader in(ticket);
  std::string inner(in.sized());
  const ByteView nonce = in.take(kTicketNonceBytes), tag = in.take(kTicketTagBytes), sealed = in.rest();
  if (!in.ok()) return std::nullopt;
  std::string plain(sealed.size(), '\0');
  if (const std::lock_guard lock(mutex_);
      mbedtls_gcm_auth_decrypt(peer_key_.get(), sealed.size(), gcm_input(nonce), nonce.size(), gcm_input(inner),
                               inner.size(), gcm_input(tag), tag.size(), gcm_input(sealed), gcm_output(plain)) != 0)
    return std::nullopt;
  TlsPeer peer = decode_tls_peer(plain);
  // A ticket of TLS 1.3 has no master secret, so under 1.2 its use would prove nothing.
  if (peer.tls13 != tls13 || !resumable(peer)) return std::nullopt;
  if (mbedtls_ssl_ticket_parse(library_.get(), session, gcm_output(inner), inner.size()) != 0) return std::nullopt;
  return peer;
}

void SavedTlsSessions::save(std::unique_ptr<Entry> entry) {
  const std::lock_guard lock(mutex_);
  entries_.push_front(std::move(entry));
  if (entries_.size() > kSessionsMax) entries_.pop_back();
}

std::unique_ptr<SavedTlsSessions::Entry> SavedTlsSessions::take(const std::string& server) {
  const std::lock_guard lock(mutex_);
  const auto found = std::ranges::find(entries_, server, &Entry::server);
  if (found == entries_.end()) return nullptr;
  auto entry = std::move(*found);
  entries_.erase(found);
  return resumable(entry->peer) ? std::move(entry) : nullptr;
}

}  // namespace ph::io
