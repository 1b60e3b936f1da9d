#include "core/settings/listener.h"

#include <algorithm>

#include "core/settings/auth_methods.h"

namespace ph::settings {
namespace {

Key<Listener> proxy_key(const Key<ProxyProtocol>& key) {
  return {key.name,
          key.type,
          key.range,
          key.doc,
          [read = key.read](Listener& row, const Value& v, const Field& f) { read(row.proxy_protocol, v, f); },
          [show = key.show](const Listener& row) { return show(row.proxy_protocol); },
          "",
          false};
}

}  // namespace

const Table<Listener>& listener_table() {
  static const Table<Listener> table(
      "listener", true, "Address for MQTT clients.",
      {
          text("name", &Listener::name, "Name in logs and status. Default: the address.").like("\"mqtt\""),
          text("bind", &Listener::bind, "Address: \"host:port\" or \"[::]:port\". A name means all its addresses.")
              .needed()
              .like("\"localhost:1883\""),
          choice<Listener, ListenerProtocol, ListenerProtocol>(
              "protocol", &Listener::protocol, {{"mqtt", ListenerProtocol::mqtt}, {"ws", ListenerProtocol::ws}},
              "MQTT over TCP or over WebSocket."),
          text("path", &Listener::path,
               "URL path of the WebSocket. Clients must request it with subprotocol \"mqtt\". With the default, every "
               "path works."),
          texts("origins", &Listener::origins,
                "For WebSocket: web origins that browsers may connect from, \"https://app.example\" or "
                "\"https://*.example:8443\". Clients that send no Origin header are accepted. Default: any "
                "origin.")
              .like("[\"https://dashboard.example\"]"),
          flag("tls", &Listener::tls,
               "Use TLS with the certificate of [tls], or that of `cert`. It must be written, except on a loopback "
               "address."),
          choice<Listener, TlsProfile, TlsProfile>(
              "tls_profile", &Listener::tls_profile,
              {{"compatible", TlsProfile::compatible}, {"strict", TlsProfile::strict}},
              "Cipher suites. strict: those of RFC 9325, which are ECDHE with AES-GCM, and TLS 1.3; for pre-shared "
              "keys, "
              "ECDHE with ChaCha20. compatible: also RSA key transport, CBC and CCM, for old devices."),
          choice<Listener, TlsVersion, TlsVersion>("tls_version_min", &Listener::tls_version_min,
                                                   {{"1.2", TlsVersion::v12}, {"1.3", TlsVersion::v13}},
                                                   "Oldest version of TLS. 1.3 needs mbedTLS 3.6."),
          text("ca", &Listener::ca,
               "File with the authorities of this listener's clients (PEM), in place of tls.ca. "
               "Intermediate certificates in it also complete the chain of the listener's certificate.")
              .like("\"/etc/posthouse/tls/devices.crt\""),
          text("cert", &Listener::cert, "File with this listener's certificate (PEM), in place of tls.cert.")
              .like("\"/etc/posthouse/tls/public.crt\""),
          text("key", &Listener::key, "File with the private key of `cert` (PEM).")
              .like("\"/etc/posthouse/tls/public.key\""),
          text("crl", &Listener::crl,
               "File with revocation lists (PEM), in addition to tls.crl. A client is refused unless "
               "the file has a list of its authority.")
              .like("\"/etc/posthouse/tls/devices.crl\""),
          choice<Listener, ClientCertificate, ClientCertificate>(
              "client_certificate", &Listener::client_certificate,
              {{"none", ClientCertificate::none},
               {"optional", ClientCertificate::optional},
               {"required", ClientCertificate::required}},
              "With TLS: request a certificate from clients. A certificate that a client presents must "
              "be valid. With protocol = \"ws\", the default is \"none\" unless another key uses the certificates."),
          flag("psk", &Listener::psk,
               "Use TLS with the pre-shared keys of [broker.psk] and [[broker.psk_identity]]. The "
               "identity becomes the user name. With `tls = true` clients may use the certificate "
               "instead; otherwise no certificate is needed."),
          proxy_key(flag("proxy_protocol", &ProxyProtocol::on,
                         "Every connection begins with a PROXY header (version 1 or 2) from a load balancer, which "
                         "contains the client's address.")),
          proxy_key(
              texts(
                  "proxies", &ProxyProtocol::proxies,
                  "Addresses or networks of the load balancers. Other connections are closed, because they could claim "
                  "any address. Required with proxy_protocol, except on a loopback address."))
              .like("[\"10.0.0.2\", \"10.0.1.0/24\"]"),
          flag("allow_anonymous", &Listener::allow_anonymous,
               "Accept clients without a user name. Default: only on loopback addresses without "
               "proxy_protocol.")
              .like("true"),
          integer("connections_max", &Listener::connections_max, 1, 1'000'000,
                  "Maximum number of connections over all workers. Further ones are refused."),
          methods_key<Listener>("authn", &Listener::authn, "Overrides broker.authn.order."),
          text("realm", &Listener::realm, "Name of the [[broker.realm]] with the users and rules of this listener.")
              .like("\"plant\""),
          text("clientid_prefix", &Listener::clientid_prefix, "Refuse clients whose id does not begin with this text.")
              .like("\"plant-\""),
          flag("allow_empty_clientid", &Listener::allow_empty_clientid, "Assign an id to a client that sends none."),
          flag("username_as_clientid", &Listener::username_as_clientid,
               "Replace the client id by the user name, and refuse clients without one."),
          choice<Listener, CertificateAs, CertificateAs>(
              "certificate_as", &Listener::certificate_as,
              {{"none", CertificateAs::none},
               {"username", CertificateAs::username},
               {"clientid", CertificateAs::clientid}},
              "Use the name in a client's verified certificate as its user name, which then needs no "
              "password, or as its client id."),
          choice<Listener, CertificateField, CertificateField>(
              "certificate_field", &Listener::certificate_field,
              {{"cn", CertificateField::cn},
               {"dns", CertificateField::dns},
               {"email", CertificateField::email},
               {"uri", CertificateField::uri}},
              "Name to use for certificate_as: the CN of the subject, or the first DNS name, email "
              "address or URI of the alternative names."),
          integer("connect_rate_max", &Listener::connect_rate_max, 0, 1'000'000,
                  "Maximum number of new connections per second. Further ones are closed. 0: no limit.")
              .formerly("max_conn_rate"),
          integer("messages_rate", &Listener::messages_rate, 0, 1'000'000'000,
                  "Maximum number of messages per second from each client. Faster clients are throttled; no "
                  "message is lost. 0: no limit."),
          byte_rate("bytes_rate", &Listener::bytes_rate,
                    "Maximum bytes per second from each client. Faster clients are throttled."),
          integer("messages_rate_total", &Listener::messages_rate_total, 0, 1'000'000'000,
                  "Maximum number of messages per second from all clients together. 0: no limit."),
          byte_rate("bytes_rate_total", &Listener::bytes_rate_total,
                    "Maximum bytes per second from all clients together."),
          text("mountpoint", &Listener::mountpoint,
               "Prefix of all topics of this listener's clients. Clients do not see the prefix or any "
               "topic outside of it. %c is the client id, %u the user name.")
              .like("\"tenants/a/\""),
      });
  return table;
}

bool uses_client_certificates(const Listener& listener, const Settings& settings) {
  const Access& access = settings.broker.access;
  const std::vector<AuthMethod>& methods = listener.authn ? *listener.authn : access.authn.order;
  const auto tries = [&methods](AuthMethod method) { return std::ranges::find(methods, method) != methods.end(); };
  const bool logs_in =
      listener.certificate_as != CertificateAs::none || (listener.authn && tries(AuthMethod::certificate));
  const bool tells_server = access.http && tries(AuthMethod::http);  // it gets the certificate's name
  // The authorities of the system only complete the chain of the listener's own certificate.
  const bool has_authority = !listener.ca.empty() && listener.ca != kSystemAuthorities;
  const bool revokes = !listener.crl.empty() || (settings.tls && !settings.tls->crl.empty());
  return logs_in || tells_server || has_authority || revokes;
}

}  // namespace ph::settings
