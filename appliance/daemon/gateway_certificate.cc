#include "daemon/gateway_certificate.h"

#include <unistd.h>

#include "base/log.h"
#include "base/saved_text.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "io/posix_files.h"
#include "io/text_file.h"
#include "node/node_id_key.h"
#include "service/fleet/enrolments.h"

namespace ph {
namespace {

constexpr size_t kFormerFileMax = 16UL * 1024;

Result<io::CertificateFacts> facts_in(const std::string& path) {
  return io::certificate_facts(io::read_bytes(path).value_or(""));
}

std::string former_file(const settings::Settings& settings, const char* ending) {
  return settings::fleet_directory(settings.node.data_dir) + "/former." + ending;
}

/// The files count only while former.crt exists.
Result<> drop_former(const settings::Settings& settings) {
  for (const char* ending : {"crt", "key", "id"})
    if (const std::string path = former_file(settings, ending); ::access(path.c_str(), F_OK) == 0)
      PH_TRY(host::remove_file(path));
  return {};
}

Result<> keep_as_former(const settings::Settings& settings, const io::CertificateFacts& own, port::KeyedStore& store) {
  PH_TRY(drop_former(settings));
  PH_ASSIGN(const auto key, host::read_if_present(settings.tls->key, kFormerFileMax));
  if (!key) return {};
  PH_ASSIGN(const auto id, store.get(node::kNodeIdKey));
  PH_TRY(replace_private_file(former_file(settings, "key"), *key));
  PH_TRY(replace_private_file(former_file(settings, "id"), id.value_or("")));
  return replace_private_file(former_file(settings, "crt"), own.pem);
}

Result<> return_to_former(const settings::Settings& settings, const io::CertificateFacts& former,
                          port::KeyedStore& store) {
  PH_ASSIGN(const std::string key, host::read_file(former_file(settings, "key"), kFormerFileMax));
  PH_ASSIGN(std::string id, host::read_file(former_file(settings, "id"), kFormerFileMax));
  port::WriteBatch batch;
  batch.put(std::string(node::kNodeIdKey), std::move(id));
  PH_TRY(store.write(batch, true));
  PH_TRY(replace_private_file(settings.tls->key, key));
  PH_TRY(replace_private_file(settings.tls->cert, former.pem));
  log_info("gateway_identity_restored", {{"name", former.name}});
  return drop_former(settings);
}

Result<> make_gateway_key(const settings::Settings& settings) {
  PH_TRY(io::PosixFiles().make_directories(settings::fleet_directory(settings.node.data_dir)));
  PH_TRY(host::sync_directory(settings.node.data_dir));
  PH_ASSIGN(const std::string key, io::new_private_key());
  PH_ASSIGN(const std::string pem, io::private_key_pem(key));
  return replace_private_file(settings.tls->key, pem);
}

/// Stores only the first certificate of an answer, and only if it is that of this gateway.
Result<io::CertificateFacts> store_certificate(const settings::Settings& settings, const std::string& certificate) {
  PH_ASSIGN(const io::CertificateFacts own, prepare_gateway_files(settings));
  PH_ASSIGN(io::CertificateFacts fresh, io::certificate_facts(certificate));
  if (fresh.name != settings.node.name || fresh.public_key != own.public_key)
    return fail(io::pki_errors::failed, "the answer has the certificate of another gateway");
  if (fresh.der != own.der) PH_TRY(replace_private_file(settings.tls->cert, fresh.pem));
  PH_TRY(drop_former(settings));  // a copy must not keep the key of its original
  return fresh;
}

}  // namespace

Result<> replace_private_file(const std::string& path, ByteView bytes) {
  return host::replace_file(path, bytes, {0600, ::geteuid(), ::getegid()});
}

Result<io::CertificateFacts> prepare_gateway_files(const settings::Settings& settings) {
  PH_ASSIGN(const auto found, io::PosixFiles().stat(settings.tls->key));
  if (!found) PH_TRY(make_gateway_key(settings));
  PH_ASSIGN(const std::string key, io::read_private_key(settings.tls->key));
  PH_ASSIGN(const std::string public_key, io::public_key_of(key));
  auto facts = facts_in(settings.tls->cert);
  // Another name stays for follow_gateway_name(), because `config check --connect` also calls this function.
  if (facts && facts->public_key == public_key) return facts;
  const WallTime now = io::wall_now();
  PH_ASSIGN(const std::string own,
            io::issue_edge({.private_key = key}, settings.node.name, public_key, {now, now + io::kLeafValidity}));
  PH_TRY(replace_private_file(settings.tls->cert, own));
  return io::certificate_facts(own);
}

/// The certificate changes last, so the next start repeats an interrupted call.
Result<> follow_gateway_name(const settings::Settings& settings, port::KeyedStore& store) {
  if (!settings.fleet.enrols) return {};
  const auto own = facts_in(settings.tls->cert);
  if (own && own->name == settings.node.name) return own->self_signed ? Result<>() : drop_former(settings);
  const auto former = facts_in(former_file(settings, "crt"));
  if (former && former->name == settings.node.name) return return_to_former(settings, *former, store);
  if (!own) return {};
  // Without an enrolment or an invitation, no name belongs to the key yet, as after a restore on another host. If it
  // later turns out to be shared, the manager orders a new one.
  if (own->self_signed && gateway_token(settings).empty()) return host::remove_file(settings.tls->cert);
  if (!own->self_signed && !(former && former->der == own->der)) PH_TRY(keep_as_former(settings, *own, store));
  log_warn(
      "gateway_identity_renewed",
      {{"from", own->name},
       {"to", settings.node.name},
       {"effect", "new key and node id; if this disk is a copy, its waiting events can arrive from both gateways"}});
  port::WriteBatch batch;
  batch.remove(std::string(node::kNodeIdKey));
  PH_TRY(store.write(batch, true));
  PH_TRY(host::remove_file(settings.tls->key));
  return host::remove_file(settings.tls->cert);
}

std::optional<io::CertificateFacts> enrolled_certificate(const settings::Settings& settings) {
  if (!settings.fleet.enrols) return std::nullopt;
  const auto own = facts_in(settings.tls->cert);
  return own && !own->self_signed && own->name == settings.node.name ? std::optional(*own) : std::nullopt;
}

/// A renewal needs no token, so its file may be gone.
std::string gateway_token(const settings::Settings& settings) {
  return std::string(without_blanks(io::secret_text(settings.fleet.token).value_or("")));
}

Result<std::string> certificate_request(const settings::Settings& settings, const port::Crypto& crypto) {
  fleet::CertificateRequest out;
  PH_ASSIGN(const std::string key, io::read_private_key(settings.tls->key));
  PH_ASSIGN(out.public_key, io::public_key_of(key));
  const std::string claim = fleet::certificate_claim(settings.node.name, out.public_key);
  PH_ASSIGN(out.signature, io::sign_bytes(key, claim));
  if (const std::string token = gateway_token(settings); !token.empty()) {
    out.invitation = fleet::invitation_id(crypto, token);
    out.proof = crypto.hmac(port::Hash::sha256, token, claim);
  }
  if (const auto own = enrolled_certificate(settings)) out.held = own->der;
  return peer::pack(out);
}

/// The order to replace a key needs the proof of the token, so that no relay can destroy the identity of a gateway.
Result<io::CertificateFacts> take_certificate_answer(const settings::Settings& settings, const port::Crypto& crypto,
                                                     ByteView body) {
  const auto answer = peer::unpack<fleet::CertificateAnswer>(body);
  if (answer && !answer->certificate.empty()) return store_certificate(settings, answer->certificate);
  PH_ASSIGN(const io::CertificateFacts own, prepare_gateway_files(settings));
  const std::string token = gateway_token(settings);
  if (!answer || token.empty() ||
      answer->new_key != crypto.hmac(port::Hash::sha256, token, fleet::new_key_claim(own.public_key)))
    return fail(io::pki_errors::failed, "the answer is damaged");
  PH_TRY(make_gateway_key(settings));
  return prepare_gateway_files(settings);
}

Result<> verify_time(const settings::Settings& settings, const port::Crypto& crypto, const fleet::TimeProof& proof,
                     const std::string& nonce) {
  const std::string claim = fleet::time_claim(nonce, proof.time), token = gateway_token(settings);
  const auto own = enrolled_certificate(settings);
  // Other gateways may have the same token, so it counts only while there is no better proof.
  if (!own && !token.empty() && proof.proof == crypto.hmac(port::Hash::sha256, token, claim)) return {};
  const auto issuer = io::certificate_facts(proof.issuer);
  const bool trusted = issuer && (std::ranges::count(io::from_base64(settings.fleet.issuers), issuer->der) > 0 ||
                                  (own && io::is_issued_by(own->der, issuer->der)));
  if (trusted && crypto.verify_ecdsa(port::Hash::sha256, issuer->public_key, claim, proof.signature)) return {};
  return fail(io::pki_errors::failed, "the time has no signature of this node's issuer, and no proof of its token");
}

}  // namespace ph
