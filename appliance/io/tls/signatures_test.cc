#include "io/tls/signatures.h"

#include <gtest/gtest.h>

#include "io/clock.h"
#include "io/tls/fleet_keys.h"
#include "io/tls/fleet_trust.h"
#include "io/tls/pki_revocation.h"
#include "io/tls/tls.h"
#include "support/test_files.h"

namespace ph::io {
namespace {

struct SignaturesTest : testing::Test {
  using Standing = port::Signatures::Standing;

  SignaturesTest() {
    pki_init(pki, {wall_now() - 1000 * kDay, wall_now() + 1000 * kDay}).value();
    const PkiIssued own = pki_issue(pki, {.name = "dc"}).value();
    context = make_tls_server({.ca_file = pki + "/ca.crt",
                               .certificate_file = own.certificate_file,
                               .key_file = own.key_file,
                               .issuers = {issuer.certificate},
                               .fleet = fleet})
                  .value();
    checker.emplace(context);
  }
  TlsSignatures node_with(const PkiIssued& files) const {
    return TlsSignatures(
        make_tls_client(
            {.ca_file = pki + "/ca.crt", .certificate_file = files.certificate_file, .key_file = files.key_file})
            .value());
  }
  TlsSignatures gateway(const std::string& name, const std::string& key) const {
    const PkiIssued files{dir / (name + ".crt"), dir / (name + ".key")};
    write_file(files.certificate_file,
               issue_edge(issuer, name, public_key_of(key).value(), fleet_validity(wall_now())).value());
    write_file(files.key_file, private_key_pem(key).value());
    return node_with(files);
  }
  Result<port::Signatures::Signer> check(const TlsSignatures& signer) const {
    return checker->verify(signer.own().certificates, "text", signer.sign("text").value());
  }

  static constexpr std::chrono::days kDay{1};
  TemporaryDirectory dir;
  const std::string pki = dir / "pki";
  const Issuer issuer = make_issuer("shop-*", wall_now()).value();
  std::shared_ptr<FleetTrust> fleet = std::make_shared<FleetTrust>();
  std::shared_ptr<port::TlsContext> context;
  std::optional<TlsSignatures> checker;
};

TEST_F(SignaturesTest, only_the_signed_text_and_the_own_certificate_fit) {
  const TlsSignatures shop = node_with(pki_issue(pki, {.name = "shop-1"}).value());
  const auto signer = check(shop).value();
  EXPECT_EQ(signer.name, "shop-1");
  EXPECT_EQ(signer.role, port::CertificateRole::node);
  EXPECT_EQ(checker->standing(signer.path), Standing::valid);
  const std::string signature = shop.sign("text").value();
  EXPECT_FALSE(checker->verify(shop.own().certificates, "other", signature));
  EXPECT_FALSE(checker->verify(checker->own().certificates, "text", signature));
  EXPECT_FALSE(checker->verify(shop.own().certificates, "text", ""));
  EXPECT_FALSE(checker->verify({}, "text", signature));
  std::vector<std::string> renamed = shop.own().certificates;
  renamed[0].replace(renamed[0].find("shop-1"), 6, "shop-2");
  EXPECT_FALSE(checker->verify(renamed, "text", signature));
  for (std::vector<std::string> cut = shop.own().certificates; !cut[0].empty();) {
    cut[0].pop_back();
    EXPECT_FALSE(checker->verify(cut, "text", signature));
  }
  EXPECT_EQ(checker->standing(signer.path.substr(0, signer.path.size() - 1)), Standing::untrusted);
}

TEST_F(SignaturesTest, another_authority_is_refused) {
  pki_init(dir / "other").value();
  EXPECT_FALSE(check(node_with(pki_issue(dir / "other", {.name = "shop-1"}).value())));
}

TEST_F(SignaturesTest, the_end_of_a_certificate_counts_but_not_its_start) {
  const WallTime now = wall_now();
  const auto old = check(node_with(pki_issue(pki, {.name = "old"}, {now - 9 * kDay, now - kDay}).value()));
  const auto early = check(node_with(pki_issue(pki, {.name = "early"}, {now + kDay, now + 9 * kDay}).value()));
  EXPECT_EQ(checker->standing(old.value().path), Standing::expired);
  EXPECT_EQ(checker->standing(early.value().path), Standing::valid);
}

TEST_F(SignaturesTest, a_list_revokes_a_signer_before_and_after_its_check) {
  const TlsSignatures shop = node_with(pki_issue(pki, {.name = "shop-1"}).value());
  const std::string path = check(shop).value().path;
  pki_revoke(pki, {.name = "shop-1"}).value();
  TlsOptions options = context->options();
  options.crl_file = pki_list_file(pki);
  context->use(options, port::TlsContext::read(options).value());
  EXPECT_EQ(checker->standing(path), Standing::revoked);
  EXPECT_EQ(checker->standing(check(shop).value().path), Standing::revoked);
}

TEST_F(SignaturesTest, a_gateway_of_the_fleet_has_its_role_its_names_and_its_revocation) {
  const std::string key = new_private_key().value();
  EXPECT_FALSE(check(gateway("relay-1", key)));
  const auto signer = check(gateway("shop-1", key)).value();
  EXPECT_EQ(signer.role, port::CertificateRole::edge);
  EXPECT_EQ(checker->standing(signer.path), Standing::valid);
  fleet->set_revoked(key_fingerprint(public_key_of(key).value()));
  EXPECT_EQ(checker->standing(signer.path), Standing::revoked);
}

}  // namespace
}  // namespace ph::io
