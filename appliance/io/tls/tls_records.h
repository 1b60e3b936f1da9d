// TlsRecords: the record layer of an established TLS connection with an AEAD cipher (docs/tls.md). Without I/O; owned
// by a TlsSession.
//
//   head      u8 type, u16 version 0x0303, u16 length of the rest; big-endian
//   TLS 1.2   u64 last part of the nonce (only AES-GCM), encrypted content, tag       RFC 5246 6.2.3.3, 5288, 7905
//   TLS 1.3   encrypted (content, u8 true type, zeros), tag; the head has type 23     RFC 8446 5.2
//
// Handshake messages: a renegotiation (1.2) is declined, KeyUpdate (1.3) is applied, and a client skips
// NewSessionTicket. All others end the connection.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "io/tls/aead.h"
#include "io/tls/mbed.h"

namespace ph::io {

inline constexpr size_t kTlsRecordMax = 16 * 1024;  // of content

class TlsRecords {
 public:
  static constexpr size_t kHeadBytes = 5;
  /// Maximum of bytes that seal() and seal_alert() write in addition to the content, including a KeyUpdate.
  static constexpr size_t kOverheadMax = 64;
  /// Maximum of records without data in one read(). A KeyUpdate costs as much time as 20 KiB of data.
  static constexpr int kControlRecordsMax = 256;
  /// Bytes that one key of TLS 1.3 encrypts (RFC 8446 5.5).
  static constexpr uint64_t kBytesPerKey = uint64_t{1} << 38;

  /// The alert that ends the input.
  struct End {
    uint8_t alert = 0;
    bool received = false;  // false: the input is invalid, and the alert is to be sent
  };
  struct Input {
    size_t size = 0;  // of authentic data, which precedes `end`
    std::optional<End> end;
    bool renegotiation = false;  // the alert no_renegotiation is to be sent
    std::string ticket;          // the first record of the connection, still encrypted, if it has a NewSessionTicket
  };

  /// Continues where a handshake has ended. Returns null if the cipher is not supported.
  static std::unique_ptr<TlsRecords> make(const mbed::Established& connection, const mbed::Secrets& secrets,
                                          uint64_t bytes_per_key = kBytesPerKey);

  /// Decrypts all complete records, and keeps an incomplete one. `into` needs room for `ciphertext` and 17 KiB. After
  /// an end, each call returns this end.
  Input read(ByteView ciphertext, char* into);
  /// Returns true if `bytes`, as the next input, are one authentic alert. Does not consume them.
  bool is_alert(ByteView bytes);

  /// Returns the maximum content of a record, which the peer may have lowered (RFC 6066 4).
  size_t content_max() const { return content_max_; }
  /// Writes a record with `data`, at most content_max() bytes. Returns the number of written bytes.
  size_t seal(ByteView data, char* into);
  size_t seal_alert(uint8_t alert, char* into);

 private:
  friend class TlsRecordsTest;
  struct Direction {
    std::optional<Aead> key;
    Aead::Nonce iv{};
    uint64_t sequence = 0;
    mbed::Secret secret;  // TLS 1.3: source of the key and of the next secret
    Aead::Nonce nonce() const;
  };
  struct Content {
    uint8_t type = 0;
    ByteView bytes;
  };

  void derive_12(const mbed::Secrets& secrets, Direction& client, Direction& server) const;
  void derive_13(Direction& direction) const;
  void update_key(Direction& direction) const;
  size_t explicit_nonce_bytes() const { return tls13_ || cipher_ == Aead::Cipher::chacha20_poly1305 ? 0 : 8; }
  size_t seal_record(Content content, char* into);
  std::optional<Content> open_record(ByteView record, char* into);
  ByteView next_record(ByteView& ciphertext);
  std::optional<End> on_control(Content content, Input& input);
  std::optional<End> on_handshake_13(ByteView bytes);

  Direction in_;
  Direction out_;
  std::string partial_;  // beginning of a record
  std::string message_;  // beginning of a handshake message, at most 5 bytes
  size_t skipping_ = 0;  // remaining bytes of a NewSessionTicket
  size_t content_max_ = 0;
  uint64_t bytes_per_key_ = 0;
  uint64_t sealed_bytes_ = 0;  // with the present key
  std::optional<End> end_;
  Aead::Cipher cipher_{};
  bool tls13_ = false;
  bool server_ = false;
  bool update_requested_ = false;
};

}  // namespace ph::io
