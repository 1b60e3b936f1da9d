// The key and the certificate of a gateway that enrols (core/fleet/docs/enrolment.md). The functions block.
//
// The files node.key and node.crt are in the node's own directory, so no step needs root. Until the enrolment, the
// certificate is self-signed: listeners and upstreams open as usual, and events wait. From a change of node.name until
// the next enrolment, former.key, former.crt and former.id (16 bytes) keep the previous identity.
#pragma once

#include <optional>
#include <string>

#include "core/fleet/messages.h"
#include "core/settings/settings.h"
#include "io/tls/fleet_keys.h"
#include "port/crypto.h"
#include "port/keyed_store.h"

namespace ph {

/// Removes key and node id if they belong to another node.name, as on a copied card. Restores them if that name returns
/// before an enrolment. Call it before anything reads them.
Result<> follow_gateway_name(const settings::Settings& settings, port::KeyedStore& store);
/// Makes the key if it is missing, and a certificate if none fits to the key. Requires `fleet.enrols`.
Result<io::CertificateFacts> prepare_gateway_files(const settings::Settings& settings);
/// Replaces a file of the node durably. Only its user can read it.
Result<> replace_private_file(const std::string& path, ByteView bytes);

/// Returns nullopt unless the node has a certificate from a manager.
std::optional<io::CertificateFacts> enrolled_certificate(const settings::Settings& settings);
std::string gateway_token(const settings::Settings& settings);
/// Returns a packed CertificateRequest.
Result<std::string> certificate_request(const settings::Settings& settings, const port::Crypto& crypto);
/// Stores the certificate of a packed CertificateAnswer, or makes a new key with a self-signed one.
Result<io::CertificateFacts> take_certificate_answer(const settings::Settings& settings, const port::Crypto& crypto,
                                                     ByteView body);
/// As fleet::MemberHost::verify().
Result<> verify_time(const settings::Settings& settings, const port::Crypto& crypto, const fleet::TimeProof& proof,
                     const std::string& nonce);

}  // namespace ph
