#include "io/tls/tls_records.h"

#include <mbedtls/md.h>

#include <algorithm>
#include <bit>
#include <cstring>

#include "base/coding.h"
#include "base/result.h"

namespace ph::io {
namespace {

constexpr uint8_t kAlertRecord = 21, kHandshakeRecord = 22, kDataRecord = 23;
constexpr char kHelloRequest = 0, kClientHello = 1, kNewSessionTicket = 4;
constexpr ByteView kKeyUpdate{"\x18\0\0\x01\0", 5};  // type, length, update_not_requested
constexpr size_t kMessageHeadBytes = 4;
constexpr size_t kSealedRecordMax = TlsRecords::kHeadBytes + kTlsRecordMax + 256;
constexpr TlsRecords::End kUnexpected{MBEDTLS_SSL_ALERT_MSG_UNEXPECTED_MESSAGE};

template <class T>
void store_big_endian(char* into, T value) {
  value = std::byteswap(value);
  std::memcpy(into, &value, sizeof value);
}

void store_record_head(char* into, uint8_t type, size_t length) {
  into[0] = static_cast<char>(type);
  into[1] = into[2] = 3;
  store_big_endian(into + 3, static_cast<uint16_t>(length));
}

/// Returns the size of the record that `bytes` begin; the size of a head if the head is incomplete.
size_t tls_record_size(ByteView bytes) {
  if (bytes.size() < TlsRecords::kHeadBytes) return TlsRecords::kHeadBytes;
  return TlsRecords::kHeadBytes + std::byteswap(load_fixed<uint16_t>(bytes.data() + 3));
}

/// The associated data of a record: its head. TLS 1.2 adds the sequence number, and uses the length of the content.
class AssociatedData {
 public:
  AssociatedData(bool tls13, uint64_t sequence, const char* head, size_t content_size) : from_(tls13 ? 8 : 0) {
    store_big_endian(bytes_, sequence);
    std::memcpy(bytes_ + 8, head, TlsRecords::kHeadBytes);
    if (!tls13) store_big_endian(bytes_ + 11, static_cast<uint16_t>(content_size));
  }
  ByteView view() const { return {bytes_ + from_, sizeof bytes_ - from_}; }

 private:
  char bytes_[13];
  size_t from_;
};

/// Returns HKDF-Expand-Label (RFC 8446 7.1) with an empty context, for at most the size of the hash.
mbed::Secret expand_label(const mbed::Secret& secret, std::string_view label, size_t size) {
  std::string info{'\0', static_cast<char>(size), static_cast<char>(6 + label.size())};
  info.append("tls13 ").append(label).append({'\0', '\x01'});
  const auto* hash = mbedtls_md_info_from_type(secret.size == 48 ? MBEDTLS_MD_SHA384 : MBEDTLS_MD_SHA256);
  mbed::Secret out;
  out.size = size;
  const int failed = mbedtls_md_hmac(hash, secret.bytes, secret.size,
                                     reinterpret_cast<const unsigned char*>(info.data()), info.size(), out.bytes);
  PH_ASSERT(failed == 0, "the handshake has used this hash");
  return out;
}

std::optional<Aead::Cipher> cipher_of_suite(std::string_view name) {
  if (name.contains("-AES-128-GCM-")) return Aead::Cipher::aes_128_gcm;
  if (name.contains("-AES-256-GCM-")) return Aead::Cipher::aes_256_gcm;
  if (name.contains("-CHACHA20-POLY1305-")) return Aead::Cipher::chacha20_poly1305;
  return std::nullopt;
}

}  // namespace

// --- keys

std::unique_ptr<TlsRecords> TlsRecords::make(const mbed::Established& connection, const mbed::Secrets& secrets,
                                             uint64_t bytes_per_key) {
  const auto cipher = cipher_of_suite(connection.suite);
  if (!cipher) return nullptr;
  auto made = std::make_unique<TlsRecords>();
  made->cipher_ = *cipher;
  made->tls13_ = connection.tls13;
  made->server_ = connection.server;
  made->content_max_ = std::min(connection.content_max, kTlsRecordMax);
  made->bytes_per_key_ = bytes_per_key;
  made->in_.sequence = connection.records_read;
  made->out_.sequence = connection.records_written;
  Direction& client = connection.server ? made->in_ : made->out_;
  Direction& server = connection.server ? made->out_ : made->in_;
  if (connection.tls13) {
    client.secret = secrets.client;
    server.secret = secrets.server;
    made->derive_13(client);
    made->derive_13(server);
  } else {
    made->derive_12(secrets, client, server);
  }
  return client.key && server.key ? std::move(made) : nullptr;
}

/// Divides the key block (RFC 5246 6.3).
void TlsRecords::derive_12(const mbed::Secrets& secrets, Direction& client, Direction& server) const {
  if (secrets.key_block.size == 0) return;
  Reader block(secrets.key_block.view());
  for (Direction* each : {&client, &server}) each->key = Aead::make(cipher_, block.take(Aead::key_bytes(cipher_)));
  for (Direction* each : {&client, &server})
    std::ranges::copy(block.take(each->iv.size() - explicit_nonce_bytes()), each->iv.begin());
}

void TlsRecords::derive_13(Direction& direction) const {
  if (direction.secret.size == 0) return;
  direction.key = Aead::make(cipher_, expand_label(direction.secret, "key", Aead::key_bytes(cipher_)).view());
  std::ranges::copy(expand_label(direction.secret, "iv", direction.iv.size()).view(), direction.iv.begin());
}

void TlsRecords::update_key(Direction& direction) const {
  direction.secret = expand_label(direction.secret, "traffic upd", direction.secret.size);
  direction.sequence = 0;
  derive_13(direction);
  PH_ASSERT(direction.key.has_value(), "libcrypto has provided this cipher before");
}

Aead::Nonce TlsRecords::Direction::nonce() const {
  Aead::Nonce out = iv;
  store_big_endian(out.data() + 4, load_key(iv.data() + 4) ^ sequence);
  return out;
}

// --- output

size_t TlsRecords::seal(ByteView data, char* into) {
  size_t size = 0;
  if (tls13_ && (update_requested_ || sealed_bytes_ >= bytes_per_key_)) {
    size = seal_record({kHandshakeRecord, kKeyUpdate}, into);
    update_key(out_);
    update_requested_ = false;
    sealed_bytes_ = 0;
  }
  return size + seal_record({kDataRecord, data}, into + size);
}

size_t TlsRecords::seal_alert(uint8_t alert, char* into) {
  const bool warning = alert == MBEDTLS_SSL_ALERT_MSG_CLOSE_NOTIFY || alert == MBEDTLS_SSL_ALERT_MSG_NO_RENEGOTIATION;
  const char bytes[] = {static_cast<char>(warning ? MBEDTLS_SSL_ALERT_LEVEL_WARNING : MBEDTLS_SSL_ALERT_LEVEL_FATAL),
                        static_cast<char>(alert)};
  return seal_record({kAlertRecord, {bytes, sizeof bytes}}, into);
}

size_t TlsRecords::seal_record(Content content, char* into) {
  const auto type = static_cast<char>(content.type);
  const ByteView suffix(&type, tls13_ ? 1 : 0);
  const size_t length = explicit_nonce_bytes() + content.bytes.size() + suffix.size() + Aead::kTagBytes;
  store_record_head(into, tls13_ ? kDataRecord : content.type, length);
  const Aead::Nonce nonce = out_.nonce();
  std::memcpy(into + kHeadBytes, nonce.data() + 4, explicit_nonce_bytes());
  const AssociatedData associated(tls13_, out_.sequence++, into, content.bytes.size());
  out_.key->seal(nonce, associated.view(), content.bytes, suffix, into + kHeadBytes + explicit_nonce_bytes());
  sealed_bytes_ += length;
  return kHeadBytes + length;
}

// --- input

TlsRecords::Input TlsRecords::read(ByteView ciphertext, char* into) {
  Input input;
  for (int controls = 0; !end_;) {
    const ByteView record = next_record(ciphertext);
    if (record.empty()) break;
    const auto content = open_record(record, into + input.size);
    const bool first = in_.sequence++ == 0;
    if (!content) {
      end_ = End{MBEDTLS_SSL_ALERT_MSG_BAD_RECORD_MAC};
    } else if (content->bytes.size() > kTlsRecordMax) {
      end_ = End{MBEDTLS_SSL_ALERT_MSG_RECORD_OVERFLOW};
    } else if (content->type != kHandshakeRecord && (skipping_ > 0 || !message_.empty())) {
      end_ = kUnexpected;
    } else if (content->type == kDataRecord) {
      input.size += content->bytes.size();
    } else {
      if (first && content->type == kHandshakeRecord && content->bytes.starts_with(kNewSessionTicket))
        input.ticket = record;
      end_ = ++controls > kControlRecordsMax ? kUnexpected : on_control(*content, input);
    }
    if (!partial_.empty()) std::string().swap(partial_);
  }
  input.end = end_;
  return input;
}

/// Removes the next record from `ciphertext`. Returns an empty view if the record is incomplete or too long.
ByteView TlsRecords::next_record(ByteView& ciphertext) {
  while (true) {
    const ByteView front = partial_.empty() ? ciphertext : ByteView(partial_);
    const size_t size = tls_record_size(front);
    if (size > kSealedRecordMax) end_ = End{MBEDTLS_SSL_ALERT_MSG_RECORD_OVERFLOW};
    if (end_) return {};
    if (front.size() >= size) {
      if (partial_.empty()) ciphertext.remove_prefix(size);
      return front.substr(0, size);
    }
    if (ciphertext.empty()) return {};
    const ByteView part = ciphertext.substr(0, size - partial_.size());
    partial_.append(part);
    ciphertext.remove_prefix(part.size());
  }
}

/// Returns nullopt if the record, including its head and its place in the stream, is not authentic.
std::optional<TlsRecords::Content> TlsRecords::open_record(ByteView record, char* into) {
  if (record.size() < kHeadBytes + explicit_nonce_bytes() + Aead::kTagBytes) return std::nullopt;
  const ByteView sealed = record.substr(kHeadBytes + explicit_nonce_bytes());
  const Content outer{static_cast<uint8_t>(record[0]), {into, sealed.size() - Aead::kTagBytes}};
  Aead::Nonce nonce = in_.nonce();
  record.copy(nonce.data() + 4, explicit_nonce_bytes(), kHeadBytes);
  const AssociatedData associated(tls13_, in_.sequence, record.data(), outer.bytes.size());
  if (!in_.key->open(nonce, associated.view(), sealed, into)) return std::nullopt;
  if (!tls13_) return outer;
  const size_t type_at = outer.bytes.find_last_not_of('\0');
  if (outer.type != kDataRecord || type_at == ByteView::npos) return Content{};  // 0 is no valid type
  return Content{static_cast<uint8_t>(into[type_at]), {into, type_at}};
}

bool TlsRecords::is_alert(ByteView bytes) {
  if (!partial_.empty() || tls_record_size(bytes) != bytes.size()) return false;
  std::string plain(bytes.size(), '\0');
  const auto content = open_record(bytes, plain.data());
  return content && content->type == kAlertRecord;
}

std::optional<TlsRecords::End> TlsRecords::on_control(Content content, Input& input) {
  if (content.type == kAlertRecord) {
    if (content.bytes.size() != 2) return End{MBEDTLS_SSL_ALERT_MSG_DECODE_ERROR};
    const auto alert = static_cast<uint8_t>(content.bytes[1]);
    const bool warning =  // TLS 1.3 ignores the level (RFC 8446 6)
        tls13_ ? alert == MBEDTLS_SSL_ALERT_MSG_USER_CANCELED : content.bytes[0] == MBEDTLS_SSL_ALERT_LEVEL_WARNING;
    if (warning && alert != MBEDTLS_SSL_ALERT_MSG_CLOSE_NOTIFY) return std::nullopt;
    return End{alert, true};
  }
  if (content.type != kHandshakeRecord || content.bytes.empty()) return kUnexpected;
  if (tls13_) return on_handshake_13(content.bytes);
  if (content.bytes[0] != (server_ ? kClientHello : kHelloRequest)) return kUnexpected;
  input.renegotiation = true;
  return std::nullopt;
}

/// Processes handshake messages, which may share a record or span several.
std::optional<TlsRecords::End> TlsRecords::on_handshake_13(ByteView bytes) {
  while (true) {
    const size_t skipped = std::min(skipping_, bytes.size());
    skipping_ -= skipped;
    if (skipped == bytes.size()) return std::nullopt;
    message_ += bytes[skipped];
    bytes.remove_prefix(skipped + 1);
    if (message_.size() < kMessageHeadBytes) continue;
    if (message_[0] == kNewSessionTicket && !server_) {
      skipping_ = std::byteswap(load_fixed<uint32_t>(message_.data())) & 0xFF'FFFF;
      message_.clear();
    } else if (!message_.starts_with(kKeyUpdate.substr(0, kMessageHeadBytes))) {
      return kUnexpected;
    } else if (message_.size() == kKeyUpdate.size()) {
      if (!bytes.empty()) return kUnexpected;  // a record has one key (RFC 8446 5.1)
      if (static_cast<uint8_t>(message_.back()) > 1) return End{MBEDTLS_SSL_ALERT_MSG_ILLEGAL_PARAMETER};
      update_requested_ = update_requested_ || message_.back() == 1;
      message_.clear();
      update_key(in_);
    }
  }
}

}  // namespace ph::io
