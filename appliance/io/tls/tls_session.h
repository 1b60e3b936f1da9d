// TlsMaterial: parsed keys, certificates and mbedTLS configurations, immutable and shared by threads.
// TlsSession: the TLS state of one connection. mbedTLS does the handshake; then TlsRecords replaces it if it supports
// the cipher. Input is fed as the socket read it, into the loop's buffer. Output is encrypted straight into the socket,
// so that at most the ciphertext of one write waits.
// Internal to this room; owned by a Socket, used on its loop except for compute().
#pragma once

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "io/tls/handshake_records.h"
#include "io/tls/mbed.h"
#include "io/tls/tls.h"
#include "io/tls/tls_records.h"
#include "io/tls/tls_resumption.h"
#include "port/network.h"

namespace ph::io {

/// Maximum plaintext of one TlsSession::write().
inline constexpr size_t kTlsWriteMax = 4 * kTlsRecordMax;

class TlsMaterial {
  friend class TlsSignatures;

 public:
  static Result<std::shared_ptr<const TlsMaterial>> load(const TlsOptions& options);

  const mbedtls_ssl_config* config(bool server) const { return server ? server_.get() : client_.get(); }
  bool verifies_peers() const { return has_ca_; }
  bool asks_for_certificates() const { return asks_for_certificates_; }
  bool has_certificate() const { return has_certificate_; }
  const security::PskKeys* psk() const { return psk_.get(); }
  std::optional<WallTime> expires() const { return expires_; }
  /// Corrects the verification `flags` of a peer's certificate if the clock is before the floor, which is the start
  /// date of the own certificate. The true time is then the floor or any later one, so only end dates can be checked.
  void apply_clock_floor(const mbedtls_x509_crt& certificate, uint32_t& flags) const;
  /// Removes the faults of dates from `flags` if the certificate is valid at the time that a manager has proven. That
  /// time adds no fault, so a wrong clock of the manager ends no link. Call it after note().
  void apply_proven_time(const mbedtls_x509_crt& certificate, const TlsPeer& peer, uint32_t& flags) const;
  /// Returns true if the peer is a revoked gateway.
  bool revokes(const TlsPeer& peer) const;
  /// Returns the end of a peer's certificate, or of its issuer's revocation list if that is earlier.
  std::chrono::sys_seconds verified_until(const mbedtls_x509_crt& certificate) const;
  /// Adds a certificate of a verified path to `peer`; the authority comes first. Corrects the verification `flags`.
  void note(const mbedtls_x509_crt& certificate, int depth, TlsPeer& peer, uint32_t& flags) const;
  /// Returns why this material would refuse a connection that other material has accepted; null: it would not. An
  /// expired revocation list is no reason here. `psk`: identity and key of a client with a pre-shared key.
  const char* refusal_of(const TlsPeer& peer, int suite, const security::PskKeys::value_type* psk) const;
  std::vector<ExpiringList> expiring_lists(WallTime now) const;
  std::vector<ExpiringAuthority> expiring_authorities(WallTime now) const;
  const std::vector<std::string>& unreadable_lists() const { return revocations_.unreadable_lists; }
  bool trusts_issuer() const { return fleet_.trusts_issuer; }
  /// Returns null unless TlsOptions::resumes is set.
  SavedTlsSessions* saved_sessions() const { return saved_sessions_.get(); }
  /// The common name of the own certificate; empty without one.
  std::string common_name() const {
    return has_certificate_ ? mbed::subject_part(own_.get(), mbed::kCommonName) : std::string();
  }
  /// Returns why a server cannot answer this ClientHello; empty if versions and cipher suites fit.
  std::string mismatch_with(ByteView client_hello) const;

 private:
  struct ListTimes {
    std::string file;
    std::chrono::sys_seconds from, until;
  };

  struct Revocations {
    std::unordered_set<uint64_t> certificates;  // as in TlsPeer
    std::vector<std::string> unreadable_lists;
  };
  struct AuthorityTimes {
    std::string file, name;
    std::chrono::sys_seconds from, until;
  };
  struct FleetRules {
    std::shared_ptr<FleetTrust> trust;
    bool trusts_issuer = false;
    bool receives_links = false;  // then the link refuses a revoked key itself, and sends the reason
    bool doubts_clock = false;
    bool ignores_start = false;
    bool ignores_dates = false;
  };

  bool takes_proven_time(const TlsPeer& peer) const;
  bool lists_as_revoked(const TlsPeer& peer) const;
  bool trusts_authority_of(const TlsPeer& peer) const;
  bool has_expired(const TlsPeer& peer) const;
  void watch_authorities(const mbedtls_x509_crt* first, const std::string& file);
  Result<> read_files(const TlsOptions& options);
  Result<> add_issuers(const std::vector<std::string>& issuers);
  Result<> read_lists(const std::string& file, bool required);
  void read_list_beside(const std::string& file);
  void complete_chain();
  Result<> configure(mbedtls_ssl_config* config, const TlsOptions& options, bool server);

  mbed::Generator generator_;
  mbed::Certificates authorities_;
  mbed::RevocationLists revoked_;
  mbed::Certificates own_;
  mbed::Key key_;
  TlsTickets tickets_;
  std::unique_ptr<SavedTlsSessions> saved_sessions_;
  mbed::Config server_;
  mbed::Config client_;
  std::shared_ptr<const security::PskKeys> psk_;
  std::vector<int> suites_;  // server_ and client_ point to it
  std::string alpn_;
  std::array<const char*, 2> alpn_list_{};  // client_ points to it
  std::vector<ListTimes> lists_;
  std::unordered_map<uint64_t, std::string> anchors_;  // as in TlsPeer; that of an issuer has its mask of names
  Revocations revocations_;
  std::unordered_set<uint64_t> required_issuers_;                 // of TlsOptions::required_crl_file
  std::unordered_map<uint64_t, AuthorityTimes> authority_times_;  // by anchor
  FleetRules fleet_;
  bool requires_certificates_ = false;
  bool tls13_only_ = false;
  bool has_ca_ = false;
  bool asks_for_certificates_ = false;  // of clients
  bool has_certificate_ = false;
  std::optional<WallTime> expires_;
};

class TlsSession {
  friend class TlsMaterial;

 public:
  enum class Outcome { ok, want_read, want_write, closed, failed };
  /// `suspect`: the handshake has failed, or the peer's chain is invalid or has several certificates beside the path to
  /// its authority.
  enum class Step : uint8_t { paused, computed, suspect };

  /// `server_name`: name that a client requires in the server's certificate. Writes to `descriptor`, which the caller
  /// owns.
  static Result<std::unique_ptr<TlsSession>> make(std::shared_ptr<const TlsMaterial> material, bool server,
                                                  const std::string& server_name, int descriptor);
  TlsSession(std::shared_ptr<const TlsMaterial> material, int descriptor);

  /// Client, before the handshake: offers a saved session with the server at `address`, and saves the new one.
  void resume_with(const std::string& address);

  /// Sets the next input. It must stay valid until stash(), which copies the rest of it.
  void feed(ByteView ciphertext);
  void end_input() { input_ended_ = true; }
  void stash();
  /// Whether input waits in the stash: use it up before feeding more.
  bool stashed() const { return !stash_.empty(); }

  /// Passes the input to the handshake. Uses no descriptor, so another thread may call it while the loop calls nothing.
  Step compute(mbed::Arithmetic arithmetic);
  /// Sends the output of a compute() that has not paused, and returns its outcome.
  Outcome handshake();
  bool asks_for_certificates() const { return material_->asks_for_certificates(); }
  /// Decrypts all input. `got` bytes precede each outcome. `size` must exceed the input by two records.
  Outcome read(char* into, size_t size, size_t& got);
  /// Returns true if `bytes`, which follow all fed input, are one alert.
  bool is_alert(ByteView bytes);
  /// Encrypts and sends a part of `bytes`, using 2 * kTlsWriteMax bytes of `scratch`. After want_write call again with
  /// bytes that begin with the same ones.
  Outcome write(ByteView bytes, char* scratch, size_t& taken);
  /// Sends close_notify to the peer, if possible.
  void close_notify();

  /// Why the last call failed, for people.
  const std::string& failure() const { return failure_; }
  /// Errno when it was the socket that failed, else 0.
  int os_error() const { return os_error_; }
  /// A name of the peer's verified certificate; empty without one.
  std::string peer_name(port::CertificateField field) const { return peer_.names[static_cast<size_t>(field)]; }
  const TlsPeer& peer() const { return peer_; }
  bool resumed() const { return resumed_; }
  bool uses_libcrypto() const { return records_ != nullptr; }
  /// Identity of the client's pre-shared key; empty without one. Valid after the handshake.
  const std::string& psk_identity() const { return psk_identity_; }
  /// Returns why the present material of a context would refuse this connection; null: it would not. Valid after the
  /// handshake.
  const char* refusal_by(const port::TlsContext& context) const;
  /// Ciphertext bytes sent since the last call.
  size_t take_sent() { return std::exchange(sent_, 0); }

 private:
  /// The state of mbedTLS, with 33 KiB of buffers, and of the handshake.
  struct Library {
    mbed::Session ssl;
    mbed::Handshake handshake;
    HandshakeJoiner joiner;          // of a server
    std::optional<TlsPeer> offered;  // of the session that the client has offered; not proven before the handshake ends
    std::string ticket;              // server: source of `offered`
    std::string save_as;             // client: SavedTlsSessions::Entry::server; empty: the session is not saved
    std::string expected_address;    // bytes of the address that the peer's certificate must name
    std::string expected_name;       // for messages
    int path_length = 0;             // of the peer's certificate, with its authority
    Outcome computed = Outcome::want_read;
    bool keeps_output = false;  // until the first write
    bool server = false;
    bool unknown_identity = false;  // of a pre-shared key
    bool has_certificate = false;   // the peer has sent one
  };

  static int send(void* session, const unsigned char* bytes, size_t size);
  static int receive(void* session, unsigned char* into, size_t size);
  static int find_psk(void* material, mbedtls_ssl_context* ssl, const unsigned char* identity, size_t size);
  static int check_certificate(void* session, mbedtls_x509_crt* certificate, int depth, uint32_t* flags);
  static int write_ticket(void* tickets, const mbedtls_ssl_session* session, unsigned char* begin,
                          const unsigned char* end, size_t* size, uint32_t* lifetime);
  static int read_ticket(void* tickets, mbedtls_ssl_session* session, unsigned char* ticket, size_t size);
  mbedtls_ssl_context* ssl() const { return library_->ssl.get(); }
  bool identify_peer();
  void establish();
  void save_session();
  void receive_ticket(ByteView record);
  Outcome read_records(char* into, size_t& got);
  void send_alert(uint8_t alert);
  Outcome transmit(ByteView ciphertext = {});
  Result<> expect_server(const std::string& server_name);
  Outcome outcome(int code);
  std::string describe(int code) const;

  const std::shared_ptr<const TlsMaterial> material_;
  std::unique_ptr<Library> library_;  // null when records_ has replaced it, and no ticket is expected
  std::unique_ptr<TlsRecords> records_;
  TlsPeer peer_;
  ByteView input_;
  std::string stash_;
  std::string unsent_;  // ciphertext that the kernel has not taken
  size_t writing_ = 0;  // plaintext bytes of the write that ends with unsent_
  std::string psk_identity_;
  std::string failure_;
  size_t sent_ = 0;
  int descriptor_;
  int os_error_ = 0;
  int suite_ = 0;
  bool resumed_ = false;
  bool suspect_chain_ = false;
  bool input_ended_ = false;
  bool begun_ = false;          // input was received
  bool foreign_input_ = false;  // the first input is not of TLS
};

}  // namespace ph::io
