#include "io/tls_resumption.h"

#include <algorithm>

#include "base/coding.h"
#include "io/aead.h"
#include "io/clock.h"
#include "io/random_seed.h"

namespace ph::io {
namespace {

constexpr auto kTicketCipher = Aead::Cipher::aes_256_gcm;

bool resumable(const TlsPeer& peer) {
  return std::chrono::floor<std::chrono::seconds>(wall_now()) < peer.resumable_until;
}

std::string encode_tls_peer(const TlsPeer& peer) {
  std::string out;
  for (const std::string& name : peer.names) put_sized(out, name);
  put_fixed(out, static_cast<uint8_t>(peer.role));
  put_fixed<uint8_t>(out, peer.tls13 ? 1 : 0);
  put_fixed<int64_t>(out, peer.resumable_until.time_since_epoch().count());
  return out;
}

TlsPeer decode_tls_peer(ByteView authentic) {
  Reader in(authentic);
  TlsPeer peer;
  for (std::string& name : peer.names) name = in.sized();
  peer.role = static_cast<port::CertificateRole>(in.fixed<uint8_t>());
  peer.tls13 = in.fixed<uint8_t>() != 0;
  peer.resumable_until += std::chrono::seconds(in.fixed<int64_t>());
  return peer;
}

}  // namespace

int TlsTickets::setup(mbed::Generator& generator) {
  peer_key_ = random_bytes(Aead::key_bytes(kTicketCipher));
  return mbedtls_ssl_ticket_setup(library_.get(), mbedtls_ctr_drbg_random, generator.get(), MBEDTLS_CIPHER_AES_256_GCM,
                                  kResumableFor.count());
}

size_t TlsTickets::write(const mbedtls_ssl_session* session, const TlsPeer& peer, std::span<unsigned char> into) {
  size_t size = 0;
  uint32_t lifetime = 0;
  auto key = Aead::make(kTicketCipher, peer_key_);
  if (!key ||
      mbedtls_ssl_ticket_write(library_.get(), session, into.data(), into.data() + into.size(), &size, &lifetime) != 0)
    return 0;
  const ByteView inner(reinterpret_cast<const char*>(into.data()), size);
  Aead::Nonce nonce{};
  std::ranges::copy(random_bytes(nonce.size()), nonce.begin());
  const std::string plain = encode_tls_peer(peer);
  std::string sealed(plain.size() + Aead::kTagBytes, '\0');
  key->seal(nonce, inner, plain, {}, sealed.data());
  std::string ticket;
  put_sized(ticket, inner);
  ticket.append(nonce.data(), nonce.size()).append(sealed);
  return ticket.size() > into.size() ? 0 : ticket.copy(reinterpret_cast<char*>(into.data()), ticket.size());
}

std::optional<TlsPeer> TlsTickets::read(ByteView ticket, bool tls13, mbedtls_ssl_session* session) {
  Reader in(ticket);
  std::string inner(in.sized());
  Aead::Nonce nonce{};
  std::ranges::copy(in.take(nonce.size()), nonce.begin());
  std::string plain(in.rest().size(), '\0');
  auto key = Aead::make(kTicketCipher, peer_key_);
  if (!key || !key->open(nonce, inner, in.rest(), plain.data())) return std::nullopt;
  TlsPeer peer = decode_tls_peer(plain);
  // A ticket of TLS 1.3 has no master secret, so under 1.2 its use would prove nothing.
  if (peer.tls13 != tls13 || !resumable(peer)) return std::nullopt;
  if (mbedtls_ssl_ticket_parse(library_.get(), session, reinterpret_cast<unsigned char*>(inner.data()), inner.size()) !=
      0)
    return std::nullopt;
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
