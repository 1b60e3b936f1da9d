#include "io/tls/pki.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <cstdio>
#include <set>

#include "io/clock.h"
#include "io/tls/pki_files.h"
#include "support/file_mode.h"
#include "support/test_files.h"

namespace ph::io {
namespace {

/// Runs a command; its output, with "[exit N]" when it failed.
std::string shell(const std::string& command) {
  std::string output;
  FILE* pipe = ::popen((command + " 2>&1").c_str(), "r");
  if (!pipe) return "[no shell]";
  char buffer[4096];
  while (size_t n = std::fread(buffer, 1, sizeof buffer, pipe)) output.append(buffer, n);
  if (int status = ::pclose(pipe)) output += "[exit " + std::to_string(status) + "]";
  return output;
}

bool has_openssl() {
  return shell("openssl version").starts_with("OpenSSL");
}

bool contains(const std::string& text, std::string_view part) {
  return text.find(part) != text.npos;
}

TEST(Pki, another_implementation_verifies_its_chain_names_and_uses) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  TemporaryDirectory dir;
  std::string pki = dir / "pki";
  auto ca = pki_init(pki);
  ASSERT_TRUE(ca.has_value()) << ca.error().to_string();
  auto leaf = pki_issue(pki, {"fra-1", {"fra-1.example.org", "*.fra.example.org"}, {"127.0.0.1", "2001:db8::1"}});
  ASSERT_TRUE(leaf.has_value()) << leaf.error().to_string();
  std::string verify = "openssl verify -x509_strict -CAfile " + ca->certificate_file + " ";
  for (std::string use :
       {"-purpose sslserver ", "-purpose sslclient ", "-verify_hostname fra-1 ", "-verify_hostname fra-1.example.org ",
        "-verify_hostname a.fra.example.org ", "-verify_ip 127.0.0.1 ", "-verify_ip 2001:db8::1 "})
    EXPECT_EQ(shell(verify + use + leaf->certificate_file), leaf->certificate_file + ": OK\n") << use;
  EXPECT_TRUE(contains(shell(verify + "-verify_hostname fra-2 " + leaf->certificate_file), "hostname mismatch"));

  std::string text = shell("openssl x509 -noout -text -in " + leaf->certificate_file);
  EXPECT_TRUE(contains(text, "ecdsa-with-SHA256") && contains(text, "prime256v1")) << text;
  EXPECT_TRUE(contains(text, "CA:FALSE") && contains(text, "Digital Signature"));
  EXPECT_TRUE(contains(text, "TLS Web Server Authentication, TLS Web Client Authentication"));
  std::string ca_text = shell("openssl x509 -noout -text -in " + ca->certificate_file);
  EXPECT_TRUE(contains(ca_text, "CA:TRUE, pathlen:0") && contains(ca_text, "Certificate Sign")) << ca_text;
  EXPECT_FALSE(
      contains(shell("openssl x509 -noout -checkend " + std::to_string(824 * 86400) + " -in " + leaf->certificate_file),
               "exit"));
  EXPECT_TRUE(
      contains(shell("openssl x509 -noout -checkend " + std::to_string(826 * 86400) + " -in " + leaf->certificate_file),
               "will expire"));
  std::string of_key = shell("openssl pkey -pubout -in " + leaf->key_file);
  EXPECT_TRUE(of_key.starts_with("-----BEGIN PUBLIC KEY-----"));
  EXPECT_EQ(shell("openssl x509 -noout -pubkey -in " + leaf->certificate_file), of_key);
}

TEST(Pki, the_subject_names_the_role) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  TemporaryDirectory dir;
  ASSERT_TRUE(pki_init(dir / "pki"));
  const auto node = pki_issue(dir / "pki", {"edge", {}, {}});
  const auto client = pki_issue(dir / "pki", {"meter", {}, {}, port::CertificateRole::client});
  ASSERT_TRUE(node && client);
  const std::string text = "openssl x509 -noout -text -nameopt RFC2253 -in ";
  EXPECT_TRUE(contains(shell(text + node->certificate_file), "Subject: CN=edge,OU=node,O=posthouse\n"));
  const std::string shown = shell(text + client->certificate_file);
  EXPECT_TRUE(contains(shown, "Subject: CN=meter,OU=client,O=posthouse\n")) << shown;
  EXPECT_TRUE(contains(shown, " TLS Web Client Authentication\n") && !contains(shown, "Server Authentication"))
      << shown;
}

TEST(Pki, another_ca_does_not_verify) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  TemporaryDirectory dir;
  auto one = pki_init(dir / "one");
  auto other = pki_init(dir / "other");
  auto leaf = pki_issue(dir / "one", {"node", {}, {}});
  ASSERT_TRUE(one && other && leaf);
  EXPECT_TRUE(contains(shell("openssl verify -CAfile " + other->certificate_file + " " + leaf->certificate_file),
                       "verification failed"));
}

TEST(Pki, keys_are_private_and_nothing_is_ever_overwritten) {
  TemporaryDirectory dir;
  std::string pki = dir / "pki";
  auto ca = pki_init(pki);
  auto leaf = pki_issue(pki, {"node", {}, {}});
  ASSERT_TRUE(ca && leaf);
  EXPECT_EQ(test::mode_of(ca->key_file), 0600u);
  EXPECT_EQ(test::mode_of(leaf->key_file), 0600u);
  EXPECT_EQ(test::mode_of(leaf->certificate_file), 0644u);
  std::string key = read_file(leaf->key_file);
  std::string ca_key = read_file(ca->key_file);
  EXPECT_EQ(pki_init(pki).error().code, pki_errors::exists);
  EXPECT_EQ(pki_issue(pki, {"node", {}, {}}).error().code, pki_errors::exists);
  EXPECT_EQ(read_file(leaf->key_file), key);
  EXPECT_EQ(read_file(ca->key_file), ca_key);
  // One of the two is enough to stop it, and no half pair stays behind.
  std::filesystem::remove(leaf->key_file);
  EXPECT_EQ(pki_issue(pki, {"node", {}, {}}).error().code, pki_errors::exists);
  EXPECT_FALSE(std::filesystem::exists(leaf->key_file));
}

TEST(Pki, serial_numbers_differ) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  TemporaryDirectory dir;
  ASSERT_TRUE(pki_init(dir / "pki"));
  std::set<std::string> serials;
  for (int i = 0; i < 5; ++i) {
    auto leaf = pki_issue(dir / "pki", {"n" + std::to_string(i), {}, {}});
    ASSERT_TRUE(leaf);
    std::string serial = shell("openssl x509 -noout -serial -in " + leaf->certificate_file);
    EXPECT_EQ(serial.size(), std::string("serial=\n").size() + 32) << serial;
    serials.insert(serial);
  }
  EXPECT_EQ(serials.size(), 5u);
}

TEST(Pki, a_leaf_never_outlives_its_ca) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  TemporaryDirectory dir;
  WallTime now = wall_now();
  auto ca = pki_init(dir / "pki", {now - kClockTolerance, now + std::chrono::days(10)});
  auto leaf = pki_issue(dir / "pki", {"node", {}, {}});
  ASSERT_TRUE(ca && leaf);
  EXPECT_EQ(shell("openssl x509 -noout -enddate -in " + leaf->certificate_file),
            shell("openssl x509 -noout -enddate -in " + ca->certificate_file));
}

TEST(Pki, refuses_names_that_are_none) {
  TemporaryDirectory dir;
  ASSERT_TRUE(pki_init(dir / "pki"));
  for (std::string name : {"", "ca", "../x", "a/b", ".hidden", "-rf", "a,CN=b", "a b", "a\nb"})
    EXPECT_EQ(pki_issue(dir / "pki", {name, {}, {}}).error().code, pki_errors::bad_name) << name;
  EXPECT_EQ(pki_issue(dir / "pki", {std::string(65, 'a'), {}, {}}).error().code, pki_errors::bad_name);
  for (std::string name : {"", "a b", "*.", "a.*.b", "*", "x/y"})
    EXPECT_EQ(pki_issue(dir / "pki", {"n", {name}, {}}).error().code, pki_errors::bad_name) << name;
  for (std::string address : {"", "1.2.3", "1.2.3.4.5", "host", "::g", "1.2.3.4/24"})
    EXPECT_EQ(pki_issue(dir / "pki", {"n", {}, {address}}).error().code, pki_errors::bad_name) << address;
  EXPECT_EQ(std::distance(std::filesystem::directory_iterator(dir / "pki"), {}), 2) << "nothing was written";
  EXPECT_TRUE(pki_issue(dir / "pki", {"10.1.2.3", {}, {}}).has_value()) << "a node may be named by its address";
}

TEST(Pki, says_what_is_wrong_with_the_ca) {
  TemporaryDirectory dir;
  EXPECT_EQ(pki_issue(dir / "none", {"n", {}, {}}).error().code, pki_errors::bad_ca);
  auto one = pki_init(dir / "one");
  auto two = pki_init(dir / "two");
  ASSERT_TRUE(one && two);
  std::filesystem::copy_file(two->key_file, one->key_file, std::filesystem::copy_options::overwrite_existing);
  auto issued = pki_issue(dir / "one", {"n", {}, {}});
  ASSERT_FALSE(issued.has_value());
  EXPECT_EQ(issued.error().code, pki_errors::bad_ca);
  EXPECT_TRUE(contains(issued.error().detail, "ca.key is not the key of"));
}

/// A node without certificate, and the authority of its fleet.
class NodeFiles : public testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(pki_init(dir / "authority")); }
  std::string ask(bool renew = false) {
    auto made = pki_request(place, {"edge.example.org"}, {"10.0.0.1", "2001:db8::1"}, renew);
    return made ? made->request : made.error().to_string();
  }
  std::string certificate_for(const std::string& request, const std::string& authority = "authority") {
    auto made = pki_sign(dir / authority, request, port::CertificateRole::node, "edge-1");
    return made ? made->certificates : made.error().to_string();
  }
  /// The bytes of all three files, as the node reads them.
  std::string all() const { return read_file(place.ca) + read_file(place.certificate) + read_file(place.key); }

  TemporaryDirectory dir;
  PkiPlace place{dir / "tls/ca.crt", dir / "tls/node.crt", dir / "tls/node.key", "edge-1"};
};

TEST_F(NodeFiles, a_request_keeps_its_names_and_another_implementation_accepts_it) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  const std::string request = ask();
  write_file(dir / "csr", request);
  const std::string shown = shell("openssl req -noout -verify -text -in " + (dir / "csr"));
  EXPECT_TRUE(contains(shown, "verify OK") && (contains(shown, "CN = edge-1") || contains(shown, "CN=edge-1")))
      << shown;
  EXPECT_TRUE(
      contains(shown, "DNS:edge-1, DNS:edge.example.org, IP Address:10.0.0.1, IP Address:2001:DB8:0:0:0:0:0:1"));
  write_file(dir / "crt", certificate_for(request));
  const std::string verify = "openssl verify -x509_strict -CAfile " + (dir / "authority/ca.crt") + " ";
  for (std::string use : {"-purpose sslserver -verify_hostname edge.example.org ", "-verify_ip 2001:db8::1 "})
    EXPECT_EQ(shell(verify + use + (dir / "crt")), (dir / "crt") + ": OK\n");
  EXPECT_EQ(test::mode_of(place.key) & 0007u, 0u);
}

TEST_F(NodeFiles, signs_requests_of_another_implementation) {
  if (!has_openssl()) GTEST_SKIP() << "no openssl command";
  const std::string make = "openssl req -new -nodes -keyout " + (dir / "k") + " -out " + (dir / "csr") + " 2>&1 ";
  for (std::string key : {"-newkey rsa:2048", "-newkey ec -pkeyopt ec_paramgen_curve:P-384 -sha384"}) {
    shell(make + "-subj /C=DE/CN=edge-1 -addext subjectAltName=DNS:a.example,IP:10.1.2.3 " + key);
    auto made = pki_sign(dir / "authority", read_file(dir / "csr"), port::CertificateRole::node, "");
    ASSERT_TRUE(made) << key << made.error().to_string();
    EXPECT_EQ(made->names.name, "edge-1");
    EXPECT_EQ(made->names.dns, std::vector<std::string>{"a.example"});
    EXPECT_EQ(made->names.ip, std::vector<std::string>{"10.1.2.3"});
    write_file(dir / "crt", made->certificates);
    EXPECT_EQ(shell("openssl x509 -noout -pubkey -in " + (dir / "crt")),
              shell("openssl pkey -pubout -in " + (dir / "k")));
  }
  const auto code = [&] {
    return pki_sign(dir / "authority", read_file(dir / "csr"), port::CertificateRole::node, "").error().code;
  };
  shell(make + "-subj /CN=edge-1 -newkey rsa:1024");
  EXPECT_EQ(code(), pki_errors::bad_request) << "a short key";
  shell(make + "-subj /CN=edge-1 -newkey rsa:2048 -addext subjectAltName=email:a@b.example");
  EXPECT_EQ(code(), pki_errors::bad_request) << "a name that no certificate gets";
  shell(make + "-subj /CN=.ca -newkey rsa:2048");
  EXPECT_EQ(code(), pki_errors::bad_name);
}

TEST_F(NodeFiles, refuses_requests_that_were_changed_or_cut) {
  const std::string request = ask();
  ASSERT_TRUE(certificate_for(request).starts_with("-----BEGIN CERTIFICATE-----"));
  const auto code = [&](const std::string& text, const std::string& name = "") {
    auto made = pki_sign(dir / "authority", text, port::CertificateRole::node, name);
    return made ? ErrorCode{} : made.error().code;
  };
  EXPECT_EQ(code(request, "edge-2"), pki_errors::bad_request);
  const size_t from = request.find('\n') + 1;
  const size_t last = request.find("-----END");
  const PkiRequest names = pki_sign(dir / "authority", request, port::CertificateRole::node, "")->names;
  size_t accepted = 0;
  for (size_t at = from; at < last; ++at) {
    if (request[at] == '\n' || request[at] == '=') continue;
    std::string changed = request;
    changed[at] = changed[at] == 'A' ? 'B' : 'A';
    const auto made = pki_sign(dir / "authority", changed, port::CertificateRole::node, "");
    if (!made) continue;
    ++accepted;  // parameters of the signature's algorithm and unused bits: neither is signed, nor has a meaning
    EXPECT_EQ(made->names.name, names.name) << at;
    EXPECT_EQ(made->names.dns, names.dns) << at;
    EXPECT_EQ(made->names.ip, names.ip) << at;
  }
  EXPECT_LE(accepted, 3u);
  for (size_t size = 0; size < last; ++size) EXPECT_EQ(code(request.substr(0, size)), pki_errors::bad_request) << size;
}

TEST_F(NodeFiles, a_certificate_is_installed_only_if_it_fits) {
  ask();
  const std::string key = read_file(place.key);
  const std::string request = ask();
  EXPECT_EQ(read_file(place.key), key) << "the key waits, and is not made again";
  const std::string good = certificate_for(request);
  const auto refusal = [&](const std::string& pem) {
    auto done = pki_install(place, pem, false);
    return done ? ErrorCode{} : done.error().code;
  };
  EXPECT_EQ(refusal("not a certificate"), pki_errors::failed);
  EXPECT_EQ(refusal(good.substr(0, good.find("-----BEGIN", 1))), pki_errors::untrusted) << "without the authority";
  ASSERT_TRUE(pki_issue(dir / "authority", {"other", {}, {}}));
  EXPECT_EQ(refusal(read_file(dir / "authority/other.crt")), pki_errors::wrong_key);
  auto client = pki_sign(dir / "authority", request, port::CertificateRole::client, "");
  EXPECT_EQ(refusal(client->certificates), pki_errors::untrusted) << "a client's certificate";
  place.node = "edge-2";
  EXPECT_EQ(refusal(good), pki_errors::untrusted) << "the name of another node";
  place.node = "edge-1";
  EXPECT_FALSE(std::filesystem::exists(place.certificate));
  EXPECT_EQ(read_file(place.key), key);

  auto installed = pki_install(place, good, false);
  ASSERT_TRUE(installed) << installed.error().to_string();
  EXPECT_EQ(installed->name, "edge-1");
  EXPECT_EQ(installed->role, port::CertificateRole::node);
  EXPECT_EQ(installed->names, (std::vector<std::string>{"edge-1", "edge.example.org", "10.0.0.1", "2001:db8::1"}));
  EXPECT_EQ(read_file(place.certificate) + read_file(place.ca), good);
  EXPECT_EQ(read_file(place.key), key);
  EXPECT_EQ(pki_read(read_file(place.certificate))->fingerprint, installed->fingerprint);
}

TEST_F(NodeFiles, a_renewed_key_becomes_active_only_with_its_certificate) {
  ASSERT_TRUE(pki_install(place, certificate_for(ask()), false));
  const std::string before = all();
  EXPECT_TRUE(ask().starts_with("pki.has_key"));
  const std::string request = ask(true);
  EXPECT_TRUE(pki_renewal_waits(place));
  EXPECT_EQ(all(), before);
  const std::string waiting = read_file(place.key + ".next");
  ask(true);
  EXPECT_EQ(read_file(place.key + ".next"), waiting) << "a lost request is repeated with the same key";
  const std::string repeated = pki_request(place, {}, {}, true)->request;
  EXPECT_EQ(pki_sign(dir / "authority", repeated, port::CertificateRole::node, "")->names.ip,
            (std::vector<std::string>{"10.0.0.1", "2001:db8::1"}))
      << "the names of the present certificate stay";
  ASSERT_TRUE(pki_install(place, certificate_for(request), false));
  EXPECT_EQ(read_file(place.key), waiting);
  EXPECT_FALSE(pki_renewal_waits(place));
  size_t versions = 0;
  for (const auto& entry : std::filesystem::directory_iterator(dir / "tls"))
    versions += entry.path().filename().string().starts_with(".files-");
  EXPECT_EQ(versions, 1u) << "the old key is gone";
}

TEST_F(NodeFiles, plain_files_of_an_administrator_are_replaced_together) {
  auto old = pki_issue(dir / "authority", {"edge-1", {}, {}});
  ASSERT_TRUE(old);
  std::filesystem::create_directory(dir / "tls");
  write_file(place.key, read_file(old->key_file));
  write_file(place.certificate, read_file(old->certificate_file));
  write_file(place.ca, read_file(dir / "authority/ca.crt"));
  ASSERT_TRUE(pki_install(place, certificate_for(ask(true)), false));
  EXPECT_NE(read_file(place.key), read_file(old->key_file));
  EXPECT_TRUE(std::filesystem::is_symlink(place.key) && std::filesystem::is_symlink(place.certificate));
  EXPECT_EQ(read_file(place.ca), read_file(dir / "authority/ca.crt"));
}

TEST_F(NodeFiles, an_authority_is_forgotten_only_on_request) {
  ASSERT_TRUE(pki_install(place, certificate_for(ask()), false));
  ASSERT_TRUE(pki_init(dir / "next"));
  const std::string by_next = certificate_for(ask(true), "next");
  EXPECT_EQ(pki_install(place, by_next, false).error().code, pki_errors::other_authority);
  ASSERT_TRUE(pki_install(place, by_next + read_file(dir / "authority/ca.crt"), false)) << "both are trusted";
  EXPECT_EQ(pki_install(place, by_next, false).error().code, pki_errors::other_authority);
  ASSERT_TRUE(pki_install(place, by_next, true));
  EXPECT_EQ(read_file(place.ca), read_file(dir / "next/ca.crt"));
}

}  // namespace
}  // namespace ph::io
