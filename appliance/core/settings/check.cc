#include "core/settings/check.h"
#include "core/settings/commands.h"
#include "core/settings/fleet.h"

#include <re2/re2.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/fill_template.h"
#include "base/mask_overlap.h"
#include "base/name.h"
#include "codec/event/block.h"
#include "codec/mqtt/text.h"
#include "core/filter/byte_regex.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/filters.h"
#include "core/settings/http_upstream.h"
#include "core/settings/inputs.h"
#include "core/settings/kafka_upstream.h"
#include "core/settings/key.h"
#include "core/settings/line_input_keys.h"
#include "core/settings/listener.h"
#include "core/settings/mqtt_upstream_keys.h"
#include "core/settings/paths.h"
#include "core/settings/server_url.h"
#include "core/settings/suggest.h"
#include "core/settings/topic_template.h"
#include "core/settings/tree.h"
#include "core/settings/trees.h"

namespace ph::settings {
namespace {

constexpr size_t kMasksMax = 10'000;
constexpr size_t kPathMax = 256;
constexpr size_t kFolderMax = 3500;  // leaves room below PATH_MAX for the files in it
constexpr size_t kPatternMax = 1024;

class Check {  // Large class: one function per table
 public:
  Check(const Value& root, Settings& settings, const std::string& hostname, Diagnostics& out)
      : root_{&root}, s_(settings), hostname_(hostname), out_(out) {}

  void run() {
    node();
    complete_tls(*root_.table, s_, out_);
    tls_files();
    api();
    methods();
    agent();
    receiver();
    check_inputs(s_, root_,
                 {.name = std::bind_front(&Check::name, this),
                  .mask = std::bind_front(&Check::mask, this),
                  .tcp_port = std::bind_front(&Check::bound, this)},
                 out_);
    listeners();
    cluster();
    upstreams();
    for (size_t i = 0; i < s_.routes.size(); ++i) route(i);
    default_route();
    ties();
    unused_upstreams();
    for (size_t i = 0; i < s_.upstreams.size(); ++i)
      if (s_.upstreams[i].protocol == Protocol::mqtt)
        check_mqtt_upstream(s_, s_.upstreams[i], root_.row("upstream", i), out_);
      else if (s_.upstreams[i].protocol == Protocol::link)
        check_state_topic(s_.upstreams[i], root_.row("upstream", i), out_);
    check_commands(s_, root_, out_);
    check_fleet(*root_.table, s_, out_);
    if (s_.system) check_system(*root_.table, *s_.system, out_);
  }

 private:
  // --- single tables
  void node() {
    const At at = root_.inner("node");
    // The appliance gives this name to the host, perhaps after the node reads its configuration.
    const bool named = s_.system && is_hostname(s_.system->hostname);
    if (s_.node.name.empty())
      s_.node.name = named ? s_.system->hostname.substr(0, s_.system->hostname.find('.')) : hostname_;
    if (s_.node.site.empty()) s_.node.site = s_.node.name;
    if (at.has("name")) name(s_.node.name, at.place("name"), "node.name");
    if (at.has("site")) name(s_.node.site, at.place("site"), "node.site");
    if (!at.has("name") && !is_name(s_.node.name))
      out_.error(at.place("name"), "the host's name " + in_quotes(s_.node.name) + " cannot name a node",
                 "set node.name");
    absolute(s_.node.data_dir, at.place("data_dir"), "node.data_dir");
  }
  void tls_files() {
    if (!s_.tls) return;
    const At at = root_.inner("tls");
    absolute(s_.tls->ca, at.place("ca"), "tls.ca");
    absolute(s_.tls->cert, at.place("cert"), "tls.cert");
    absolute(s_.tls->key, at.place("key"), "tls.key");
    if (!s_.tls->crl.empty() || at.has("crl")) absolute(s_.tls->crl, at.place("crl"), "tls.crl");
  }
  void api() {
    constexpr size_t kSocketPathMax = 107;  // sockaddr_un
    const At at = root_.inner("api");
    if (!s_.api.bind.empty()) {
      endpoint(s_.api.bind, at.place("bind"), "api.bind", true);
      transport(s_.api.tls, s_.api.insecure_plain, {s_.api.bind}, at, "bind", "api");
    }
    if (s_.api.socket.empty() && !at.has("socket")) return;
    absolute(s_.api.socket, at.place("socket"), "api.socket");
    if (s_.api.socket.size() > kSocketPathMax)
      out_.error(at.place("socket"), "`api.socket` is longer than " + std::to_string(kSocketPathMax) + " bytes");
    const std::pair<const char*, std::string> folders[] = {{"node.data_dir", s_.node.data_dir},
                                                           {"agent.dir", s_.agent ? s_.agent->dir : ""},
                                                           {"receiver.dir", s_.receiver ? s_.receiver->dir : ""}};
    for (const auto& [key, folder] : folders)
      if (paths_overlap(folder, s_.api.socket) && path_within(folder, s_.api.socket))
        out_.error(at.place("socket"), "`api.socket` is where the folder " + std::string(key) + " is",
                   "name a file, in that folder for example");
  }
  /// Reports methods that the configuration lists but that have no users, keys or server.
  void methods() {
    const Access& access = s_.broker.access;
    const At authn = root_.inner("broker").inner("authn");
    if (authn.has("order")) methods(access.authn.order, authn, "order");
    for (size_t i = 0; i < s_.listeners.size(); ++i)
      if (s_.listeners[i].authn) methods(*s_.listeners[i].authn, root_.row("listener", i), "authn");
  }
  void methods(const std::vector<AuthMethod>& list, const At& at, std::string_view key) {
    const Access& access = s_.broker.access;
    auto missing = [&](AuthMethod method, bool there, std::string_view name, std::string_view table) {
      const auto found = std::ranges::find(list, method);
      if (there || found == list.end()) return;
      out_.error(at.item(key, static_cast<size_t>(found - list.begin())),
                 "`" + std::string(key) + "` has " + in_quotes(name) + ", but there is no " + std::string(table));
    };
    const Value* written = at.value(key);
    if (!written || written->items.size() != list.size()) return;  // reported before
    missing(AuthMethod::jwt, access.jwt.has_value(), "jwt", "[broker.jwt]");
    missing(AuthMethod::http, access.http.has_value(), "http", "[broker.http]");
    missing(AuthMethod::psk, access.psk || !access.psk_identities.empty(), "psk",
            "[broker.psk] and no [[broker.psk_identity]]");
  }
  void agent() {
    if (!s_.agent) return;
    const At at = root_.inner("agent");
    absolute(s_.agent->dir, at.place("dir"), "agent.dir");
    s_.agent->mode_set = at.has("mode");
    check_trees(s_, at, out_);
    if (s_.agent->journal.value_or(false) && s_.agent->mode == AgentMode::tail)
      out_.error(at.place("journal"), "`journal` needs `mode = \"spool\"`",
                 "the agent deletes no files in the mode tail, so the entries would fill the disk");
    const std::string& own = s_.agent->dir;
    if (s_.receiver && paths_overlap(own, s_.receiver->dir))
      out_.error(at.place("dir"), "agent.dir and receiver.dir overlap",
                 "the agent would send and delete what the receiver writes");
    if (paths_overlap(own, s_.node.data_dir) && own.size() <= s_.node.data_dir.size())
      out_.error(at.place("dir"), "agent.dir holds node.data_dir",
                 "the agent would send and delete the node's own state");
    if (auto part = part_of_state(own); !part.empty())
      out_.error(at.place("dir"), "agent.dir is the node's own " + in_quotes(part),
                 "the agent would send and delete the node's own state");
    for (size_t i = 0; i < s_.agent->categories.size(); ++i) {
      const AgentCategory& c = s_.agent->categories[i];
      const At row = at.row("category", i);
      for (size_t m = 0; m < c.match.size(); ++m) mask(c.match[m], row.item("match", m), "agent.category.match");
      if (auto fault = pattern_fault(c.multiline_start); !fault.empty())
        out_.error(row.place("multiline_start"), "`agent.category.multiline_start` is no regular expression: " + fault);
      for (const char* key : {"multiline_lines", "multiline_bytes", "multiline_timeout"})
        if (row.has(key) && c.multiline_start.empty())
          out_.error(row.place(key), "`" + std::string(key) + "` needs `multiline_start`");
    }
  }
  static std::string pattern_fault(const std::string& text) {
    if (text.size() > kPatternMax) return "longer than " + std::to_string(kPatternMax) + " bytes";
    const RE2 tried = filter::byte_regex(text);  // the same options as in the agent
    if (!tried.ok()) return tried.error();
    return RE2::FullMatch("", tried) && !text.empty() ? "it matches every line" : "";
  }
  void receiver() {
    if (!s_.receiver) return;
    Receiver& r = *s_.receiver;
    const At at = root_.inner("receiver");
    if (!r.peer_categories_max) r.peer_categories_max = std::max(1U, r.categories_max / 2);
    if (!at.has("dir") && std::ranges::none_of(kInputKeys, [&](const InputKey& input) { return at.has(input.key); }))
      out_.error(at.place("link"), "[receiver] does nothing",
                 "give it `link` (an address to listen at), `dir`, or both");
    if (!r.dir.empty()) absolute(r.dir, at.place("dir"), "receiver.dir");
    const char* why = "a peer may name a category as a part of the node's state is named";
    if (paths_overlap(r.dir, s_.node.data_dir) && path_within(s_.node.data_dir, r.dir))
      out_.error(at.place("dir"), "receiver.dir holds node.data_dir", why);
    if (auto part = part_of_state(r.dir); !part.empty())
      out_.error(at.place("dir"), "receiver.dir is the node's own " + in_quotes(part), why);
    std::vector<std::string> links;
    if (!r.link.empty()) endpoint(r.link, at.place("link"), "receiver.link", true);
    if (!r.link.empty()) links.push_back(r.link);
    transport(r.tls, r.insecure_plain, links, at, "link", "receiver");
    for (const InputKey& input : kInputKeys) {
      const std::string &address = r.*input.address, key = "receiver." + std::string(input.key);
      if (!input.has_tls && !address.empty() && endpoint(address, at.place(input.key), key, true))
        plain_only(r.insecure_plain, {address}, at.place(input.key), key);
    }
    for (size_t i = 0; i < r.categories.size(); ++i)
      for (size_t m = 0; m < r.categories[i].match.size(); ++m)
        mask(r.categories[i].match[m], at.row("category", i).item("match", m), "receiver.category.match");
    for (size_t i = 0; i < r.peers.size(); ++i) peer(r.peers[i], at.row("peer", i), r);
  }
  void peer(const Peer& p, const At& at, const Receiver& r) {
    if (!r.tls.value_or(false) || r.link.empty())
      out_.error(at.place("name"), "[[receiver.peer]] needs `link` and `tls = true` in [receiver]",
                 "without certificates nothing proves the name of a peer");
    if (p.name.empty() && at.has("name")) out_.error(at.place("name"), "`name` is empty and matches no certificate");
    for (size_t m = 0; m < p.categories.size(); ++m)
      mask(p.categories[m], at.item("categories", m), "receiver.peer.categories");
    if (p.node_id.empty()) return;
    if (p.node_id.size() != 32 || p.node_id.find_first_not_of("0123456789abcdef") != p.node_id.npos)
      out_.error(at.place("node_id"), "`node_id` must be 32 hexadecimal digits in lower case",
                 "`posthouse status --json` on that node shows it");
    if (p.name.find('*') != p.name.npos)
      out_.error(at.place("node_id"), "`node_id` needs a `name` without *",
                 "a node id belongs to one certificate name");
  }
  void listeners() {
    std::map<std::string, Place> names;
    for (size_t i = 0; i < s_.listeners.size(); ++i) {
      Listener& l = s_.listeners[i];
      const At at = root_.row("listener", i);
      if (l.name.empty()) l.name = l.bind;
      if (at.has("name")) name(l.name, at.place("name"), "listener.name");
      if (at.has("name")) unique(names, l.name, at.place("name"), "listener");
      mountpoint(l.mountpoint, at.place("mountpoint"));
      if (!l.mountpoint.empty() && (!mqtt::utf8_valid(l.mountpoint) || !mqtt::topic_valid(l.mountpoint) ||
                                    l.mountpoint.starts_with('$') || l.mountpoint.size() > 1024))
        out_.error(at.place("mountpoint"), in_quotes(l.mountpoint) + " cannot stand in front of topics",
                   "no wildcards, no $ at its beginning, at most 1024 bytes");
      if (l.bind.empty()) continue;
      const auto address = endpoint(l.bind, at.place("bind"), "listener.bind", true);
      // The address names a listener without `name`. endpoint() has reported a repeated address, except for port 0.
      if (!at.has("name") && address && address->port == 0) unique(names, l.name, at.place("bind"), "listener");
      // Behind a load balancer on this machine, remote clients have a loopback address.
      if (!l.allow_anonymous) l.allow_anonymous = address && address->is_loopback() && !l.proxy_protocol.on;
      websocket(l, at);
      // A request for a certificate makes a browser ask its user for one, or give up the WebSocket.
      if (l.protocol == ListenerProtocol::ws && l.tls && !at.has("client_certificate") &&
          !uses_client_certificates(l, s_))
        l.client_certificate = ClientCertificate::none;
      if (l.client_certificate == ClientCertificate::required && !l.tls)
        out_.error(at.place("client_certificate"), "`client_certificate = \"required\"` needs `tls = true`");
      listener_access(l, at);
      if (l.psk && s_.broker.access.psk_identities.empty() && !s_.broker.access.psk)
        out_.error(at.place("psk"), "`psk = true` needs keys", "give them in [broker.psk] or [[broker.psk_identity]]");
      if (l.certificate_field != CertificateField::cn && l.certificate_as == CertificateAs::none)
        out_.error(at.place("certificate_field"), "`certificate_field` needs `certificate_as`",
                   "as it is, no name of a certificate is used");
      if (l.certificate_as != CertificateAs::none && !l.tls)
        out_.error(at.place("certificate_as"), "`certificate_as` needs `tls = true`",
                   "clients present certificates only over TLS");
    }
  }
  void cluster() {
    const Cluster& c = s_.cluster;
    const At at = root_.inner("cluster");
    name(c.name, at.place("name"), "cluster.name");
    if (!c.enabled()) return;
    if (!s_.tls)
      out_.error(at.place("peers"), "a cluster needs a [tls] table with ca, cert and key",
                 "nodes prove their names with certificates; `posthouse pki` creates them");
    if (s_.broker.workers > kClusterWorkersMax)
      out_.error(root_.inner("broker").place("workers"),
                 "a node of a cluster has at most " + std::to_string(kClusterWorkersMax) + " workers");
    const bool binds = endpoint(c.bind, at.place("bind"), "cluster.bind", true).has_value();
    if (const std::string address = c.messages_address(); !address.empty())
      endpoint(address, at.place("messages_bind"), "cluster.messages_bind", true);
    else if (binds)
      out_.error(at.place("bind"), "the port of `cluster.bind` plus 1000 is above 65535", "set `messages_bind`");
    cluster_nodes(c.peers, at, "peers");
    cluster_nodes(c.seeds, at, "seeds");
    if (const auto dns = parse_cluster_dns(c.dns); !c.dns.empty() && !dns)
      out_.error(at.place("dns"), "`cluster.dns`: " + dns.error());
    if (!c.dns_server.empty()) endpoint(c.dns_server, at.place("dns_server"), "cluster.dns_server", false);
    if (!c.advertise.empty() && !parse_host_port(c.advertise + ":1", false))
      out_.error(at.place("advertise"), "`cluster.advertise` must be a host without a port; IPv6 needs brackets");
    cluster_store(c, at.inner("store"), binds);
  }
  void cluster_store(const Cluster& c, const At& at, bool binds) {
    if (c.runs_etcd() && (c.role || c.discovers() || !c.store.bind.empty())) {
      if (const std::string address = c.store_address(); !address.empty())
        endpoint(address, at.place("bind"), "cluster.store.bind", true);
      else if (binds)
        out_.error(at.place("bind"), "the port of `cluster.bind` plus 2000 is above 65535", "set `cluster.store.bind`");
    }
    if (c.store.election_timeout < 5 * c.store.heartbeat_interval)
      out_.error(at.place("election_timeout"), "`election_timeout` must be at least five times `heartbeat_interval`");
    if (c.store.cert.empty() != c.store.key.empty())
      out_.error(at.place("cert"), "`cluster.store.cert` and `cluster.store.key` need each other");
    for (size_t i = 0; i < c.store.endpoints.size(); ++i)
      if (const auto url = parse_server_url(c.store.endpoints[i], {"http", "https"}); !url)
        out_.error(at.item("endpoints", i), "`cluster.store.endpoints`: " + url.error());
      else if (url->tls() != c.store.endpoints.front().starts_with("https"))
        out_.error(at.item("endpoints", i), "`cluster.store.endpoints` has both http and https");
      else if (const auto address = parse_host_port(url->address, false);
               !url->tls() && !c.store.insecure_plain && address && !address->is_loopback())
        out_.unsafe(
            at.item("endpoints", i),
            "`cluster.store.endpoints` does not use TLS, so a host on the way can read and change users and rules",
            "write https://, or `insecure_plain = true` here to allow it");
  }
  void cluster_nodes(const std::vector<std::string>& nodes, const At& at, const std::string& key) {
    std::map<std::string, Place> names, addresses;
    for (size_t i = 0; i < nodes.size(); ++i) {
      const Place place = at.item(key, i);
      const auto parsed = parse_cluster_peer(nodes[i]);
      if (!parsed) {
        out_.error(place, "`cluster." + key + "`: " + parsed.error());
        continue;
      }
      name(parsed->name, place, "NAME in cluster." + key);
      if (parsed->name == s_.node.name && s_.cluster.role == ClusterRole::replicant)
        out_.error(place, "`cluster." + key + "` lists cores, but this node is a replicant");
      unique(names, parsed->name, place, "peer");
      unique(addresses, parsed->address.host + ":" + std::to_string(parsed->address.port), place, "peer at");
    }
    if (names.size() - names.count(s_.node.name) > kClusterPeersMax)
      out_.error(at.place(key), "a cluster has at most " + std::to_string(kClusterPeersMax + 1) + " nodes");
  }
  /// Rejects templates in which two clients could get the same mountpoint, or one that is a prefix of another: these
  /// clients would share topics.
  void mountpoint(const std::string& text, Place place) {
    std::string_view rest = text;
    while (!rest.empty()) {
      const size_t slash = rest.find('/');
      const std::string_view level = rest.substr(0, slash);
      size_t names = 0;
      for (const std::string_view name : {"%c", "%u"})
        for (size_t i = level.find(name); i != level.npos; i = level.find(name, i + 1)) ++names;
      if (names > 1)
        out_.error(place, "`mountpoint` has two names in one level of " + in_quotes(text.substr(0, 80)),
                   "put a / between them: else \"ab\" and \"c\" make the same as \"a\" and \"bc\"");
      if (names > 0 && slash == rest.npos)
        out_.error(place, "`mountpoint` ends with a name: " + in_quotes(text.substr(0, 80)),
                   "put a / behind it: else client \"a\" reaches topics of client \"ab\"");
      if (slash == rest.npos) break;
      rest.remove_prefix(slash + 1);
    }
  }
  /// A key that restricts access must have an effect.
  void listener_access(const Listener& l, const At& at) {
    if (l.tls && !s_.tls && l.cert.empty())
      out_.error(at.place("tls"), "`tls = true` needs a [tls] table with ca, cert and key",
                 "or `cert` and `key` in this table");
    if (l.cert.empty() != l.key.empty())
      out_.error(at.place(l.cert.empty() ? "key" : "cert"), "`cert` and `key` belong together");
    for (const auto& [key, path] : {std::pair("ca", &l.ca), {"cert", &l.cert}, {"key", &l.key}, {"crl", &l.crl}})
      if (!path->empty() && !l.tls) out_.error(at.place(key), "`" + std::string(key) + "` needs `tls = true`");
    if (!l.tls && !l.psk && (l.tls_profile == TlsProfile::strict || l.tls_version_min == TlsVersion::v13))
      out_.error(at.place(l.tls_profile == TlsProfile::strict ? "tls_profile" : "tls_version_min"),
                 "this key needs `tls = true` or `psk = true`");
    const bool verifies = l.client_certificate == ClientCertificate::required || !l.crl.empty();
    if (l.tls && verifies && l.ca.empty() && !s_.tls && !l.cert.empty())
      out_.error(at.place("tls"), "the certificates of clients need `ca`, or a [tls] table");
    if (!l.realm.empty() && std::ranges::count(s_.broker.access.realms, l.realm, &Realm::name) == 0)
      out_.error(at.place("realm"), "no [[broker.realm]] has the name " + in_quotes(l.realm));
  }
  void websocket(const Listener& l, const At& at) {
    const bool ws = l.protocol == ListenerProtocol::ws;
    if (!ws && l.path != Listener{}.path)
      out_.error(at.place("path"), "`path` is for listeners with `protocol = \"ws\"`");
    if (!ws && at.has("origins"))
      out_.unsafe(at.place("origins"), "`origins` is for listeners with `protocol = \"ws\"`",
                  "write that, or remove the key");
    if (at.has("origins") && l.origins.empty() && at.value("origins")->is(Value::Kind::array))
      out_.error(at.place("origins"), "`origins` is empty", "without the key pages of anywhere may connect");
    for (size_t i = 0; i < l.origins.size(); ++i) origin(l.origins[i], at.item("origins", i));
    auto in_path = [](char c) { return c > ' ' && c < 0x7F && c != '?' && c != '#'; };
    if (ws &&
        (!l.path.starts_with('/') || l.path.size() > kPathMax || !std::all_of(l.path.begin(), l.path.end(), in_path)))
      out_.error(at.place("path"),
                 "`listener.path` is " + in_quotes(l.path.substr(0, 80)) + "; it must be like \"/mqtt\"");
  }
  void origin(const std::string& text, Place place) {
    std::string_view rest = text;
    const bool scheme = rest.starts_with("https://") || rest.starts_with("http://");
    rest.remove_prefix(scheme ? rest.find("://") + 3 : 0);
    if (rest.starts_with("*.")) rest.remove_prefix(2);
    const bool port = rest.rfind(':') != rest.npos && !rest.ends_with(']');
    if (!scheme || !parse_host_port(std::string(rest) + (port ? "" : ":1"), false))
      out_.error(place, in_quotes(text.substr(0, 80)) + " is no origin",
                 "write scheme, host and, if it is not the usual one, port: \"https://app.example:8443\"");
  }
  void upstreams() {
    std::map<std::string, Place> names;
    for (size_t i = 0; i < s_.upstreams.size(); ++i) {
      Upstream& u = s_.upstreams[i];
      const At at = root_.row("upstream", i);
      if (!u.name.empty()) {
        name(u.name, at.place("name"), "upstream.name");
        unique(names, u.name, at.place("name"), "upstream");
        if (u.name == "files")
          out_.error(at.place("name"), "an upstream cannot be named \"files\"", "in `to` it means this node's files");
      }
      const Value* addresses = at.value("addresses");
      if (addresses && addresses->is(Value::Kind::array) && addresses->items.empty())
        out_.error(addresses->place, "`addresses` is empty");
      check_key_uses(u, at, out_);
      if (has_servers(u.protocol)) {
        check_servers(u, at, out_);
        continue;
      }
      std::vector<std::string> plain;
      std::set<std::string> seen;
      for (size_t a = 0; a < u.addresses.size(); ++a) {
        const std::string& text = u.addresses[a].address;
        if (text.empty()) continue;
        if (text.starts_with("kafka") && text.contains("://")) {
          out_.error(at.item("addresses", a), in_quotes(text) + " needs `protocol = \"kafka\"`");
          continue;
        }
        if (endpoint(text, at.item("addresses", a), "upstream.addresses", false)) plain.push_back(text);
        if (!seen.insert(text).second)
          out_.error(at.item("addresses", a), "address " + in_quotes(text) + " is there twice", "give it a weight");
      }
      if (u.protocol == Protocol::lsd)
        lsd_upstream(u, plain, at);
      else
        link_upstream(u, plain, at);
    }
  }

  void link_upstream(Upstream& u, const std::vector<std::string>& addresses, const At& at) {
    transport(u.tls, u.insecure_plain, addresses, at, "addresses", "upstream");
    if (u.compress == LinkCompress::gzip)
      out_.error(at.place("compress"), "`upstream.compress = \"gzip\"` is for `protocol = \"lsd\"` alone",
                 "write \"zstd\" or \"auto\"");
    if (u.failover.strict_give_up && u.failover.dedup != Dedup::strict)
      out_.warning(at.place("strict_give_up"), "`strict_give_up` is for `dedup = \"strict\"`");
  }
  void lsd_upstream(Upstream& u, const std::vector<std::string>& addresses, const At& at) {
    constexpr uint32_t kConnections = 4;
    if (!at.has("connections")) u.connections = kConnections;
    if (u.tls.value_or(false))
      out_.error(at.place("tls"), "`tls = true` with `protocol = \"lsd\"`", "LSD's protocol has no TLS");
    u.tls = false;
    plain_only(u.insecure_plain, addresses, at.place("addresses"), "upstream.addresses");
    if (u.compress == LinkCompress::zstd)
      out_.error(at.place("compress"), "`upstream.compress = \"zstd\"` with `protocol = \"lsd\"`",
                 "the LSD protocol supports only gzip");
  }

  // --- routes
  void route(size_t i) {
    Route& r = s_.routes[i];
    const At at = root_.row("route", i);
    if (!r.name.empty()) {
      name(r.name, at.place("name"), "route.name");
      unique(route_names_, r.name, at.place("name"), "route");
    }
    for (const char* list : {"categories", "topics"})
      if (const Value* v = at.value(list); v && v->is(Value::Kind::array) && v->items.empty())
        out_.error(v->place, "`" + std::string(list) + "` is empty",
                   "leave it out; without both the route is the default");
    for (size_t m = 0; m < r.categories.size(); ++m)
      mask(r.categories[m], at.item("categories", m), "route.categories");
    for (size_t t = 0; t < r.topics.size(); ++t) {
      r.topics[t] = fill_template(r.topics[t], {{"{node}", s_.node.name}, {"{site}", s_.node.site}});
      topic(r.topics[t], at.item("topics", t));
    }
    targets(r, at);
    category_of(r, at);
    if (r.forward == Forward::subscribed) demand(r, at);
    spool(r, at);
    check_filters(s_, r, at, out_);
    if (r.ack == Ack::far && !r.topics.empty())
      out_.warning(at.place("ack"), "`ack = \"far\"` on a route with topics withholds PUBACK during an outage",
                   "clients stop once their window of unacknowledged messages is full");
    if (!r.topics.empty() && s_.listeners.empty())
      out_.warning(at.place("topics"), "this route takes MQTT topics, but there is no [[listener]]");
  }
  /// `forward = "subscribed"` needs the subscriptions of one remote node, which only the link protocol transmits.
  void demand(const Route& r, const At& at) {
    const auto wrong = [&](const std::string& text, const std::string& hint) {
      out_.error(at.place("forward"), "`forward = \"subscribed\"` " + text, hint);
    };
    if (r.topics.empty() || !r.categories.empty())
      wrong("is for routes with `topics` and no `categories`", "events from files and peers are always sent");
    if (r.to.size() != 1 || r.to.front().kind != Target::Kind::upstream)
      wrong("needs exactly one upstream in `to`", "write a route for each upstream; no event arrives twice by that");
    for (const Upstream& u : s_.upstreams)
      if (r.to.size() == 1 && u.name == r.to.front().text && u.protocol != Protocol::link)
        wrong("needs an upstream with `protocol = \"link\"`",
              "only this protocol transmits the subscriptions of the remote node");
  }
  void spool(const Route& r, const At& at) {
    const bool drops = r.spool.on_full != OnFull::block;
    if (r.ack == Ack::far && (drops || r.spool.expire_after))
      out_.error(at.place("ack"),
                 std::string("`ack = \"far\"` and `spool.") + (drops ? "on_full = \"drop_...\"" : "expire_after") +
                     "` contradict each other",
                 "dropped events never arrive, so their source files would wait forever");
    const bool files_only = r.topics.empty() && r.to.size() == 1 && r.to.front().kind == Target::Kind::files;
    if (r.spool.copies == 2U && files_only)
      out_.error(at.inner("spool").place("copies"), "`spool.copies` needs a spool, and this route has none",
                 "its events go straight into the files of this node");
    else if (r.spool.copies == 2U && !s_.cluster.enabled())
      out_.warning(at.inner("spool").place("copies"), "`spool.copies` needs a cluster",
                   "events have one copy, and the alarm spool_copy_missing is raised");
    if (drops && !r.spool.size_max)
      out_.error(at.inner("spool").place("on_full"),
                 "`spool.on_full` needs `spool.size_max`: without it there is no limit");
    if (s_.agent && r.topics.empty() && (drops || r.spool.expire_after))
      out_.warning(at.inner("spool").place(drops ? "on_full" : "expire_after"),
                   "events of source files are never dropped: the files wait in the directory of the agent",
                   "the limit applies to events from other nodes; an alarm reports if source files exceed `size_max`");
  }
  void topic(const std::string& filter, Place place) {
    if (filter.starts_with("$share/") || filter.starts_with("$queue/"))
      out_.error(place, "`topics` cannot have the shared filter " + in_quotes(filter),
                 "a route gets every message; name the filter without its group");
    else if (filter.size() > 65535 || !mqtt::utf8_valid(filter) || !mqtt::filter_valid(filter))
      out_.error(place, in_quotes(filter) + " is not an MQTT topic filter",
                 "+ and # fill a whole level, # is the last");
  }
  void targets(const Route& r, const At& at) {
    const Value* to = at.value("to");
    if (to && to->is(Value::Kind::array) && to->items.empty()) out_.error(to->place, "`to` is empty");
    std::set<std::string> seen;
    for (size_t t = 0; t < r.to.size(); ++t) {
      const Target& target = r.to[t];
      const Place place = at.item("to", t);
      if (target.text.empty()) continue;
      if (!seen.insert(target.name()).second)
        out_.error(place, "target " + in_quotes(target.name()) + " is there twice");
      if (target.kind == Target::Kind::files) files_target(place);
      if (target.kind == Target::Kind::upstream) upstream_target(target, place);
      if (target.kind == Target::Kind::mqtt) mqtt_target(target.text, place);
    }
  }
  void files_target(Place place) {
    if (root_.inner("receiver").has("dir")) return;
    out_.error(place, "target \"files\" has no directory", "set `dir` in [receiver]");
  }
  void upstream_target(const Target& target, Place place) {
    const std::string& wanted = target.text;
    used_.insert(wanted);
    std::vector<std::string_view> known;
    for (const Upstream& u : s_.upstreams) {
      if (u.name == wanted && (!target.topic.empty() || !target.strip.empty() || target.qos_max)) {
        if (!target.topic.empty()) check_topic_template(target.topic, place, out_, TemplateUse::foreign);
        if (u.protocol != Protocol::mqtt)
          out_.error(place, std::string(target.qos_max ? "`qos_max` is" : "`topic` and `strip` are") +
                                " for upstreams with `protocol = \"mqtt\"`");
      }
      // The missing name may belong to an upstream with an unreadable name.
      if (u.name == wanted || u.name.empty()) return;
      if (u.name != "files") known.emplace_back(u.name);
    }
    known.emplace_back("files");
    const std::string_view near = nearest(wanted, known);
    std::string all;
    for (std::string_view k : known) all += (all.empty() ? "" : ", ") + std::string(k);
    out_.error(place, "there is no upstream " + in_quotes(wanted),
               near.empty() ? "known targets: " + all : "did you mean " + in_quotes(near) + "?");
  }
  void mqtt_target(const std::string& text, Place place) {
    if (text.contains("{sender}") && s_.receiver && !s_.receiver->link.empty() && !s_.receiver->tls.value_or(false))
      out_.error(place, "{sender} needs `tls = true` in [receiver]",
                 "without certificates nothing proves the name of a peer");
    if (check_topic_template(text, place, out_, TemplateUse::mqtt_target) && s_.listeners.empty())
      out_.warning(place, "this route publishes to MQTT, but there is no [[listener]] for subscribers");
  }
  bool makes_lines(const Target& target) const {
    if (target.kind != Target::Kind::upstream) return target.kind == Target::Kind::files;
    const auto upstream = std::ranges::find(s_.upstreams, target.text, &Upstream::name);
    return upstream == s_.upstreams.end() ||
           (upstream->protocol != Protocol::link && upstream->protocol != Protocol::mqtt);
  }
  void category_of(Route& r, const At& at) {
    if (at.has("category") && r.topics.empty())
      out_.error(at.place("category"), "`category` is for routes with `topics`; events from files and peers have one");
    if (at.has("format") && r.topics.empty())
      out_.error(at.place("format"), "`format` is for routes with `topics`; lines are never converted");
    else if (r.format == MessageFormat::json &&
             std::ranges::none_of(r.to, [this](const Target& t) { return makes_lines(t); }))
      out_.note(at.place("format"), "`format` has no effect, because no target of this route makes lines",
                "the node that writes the files decides: set `format` in its [[receiver.category]]");
    if (r.category.empty()) r.category = r.name;
    if (auto fault = event::category_fault(r.category); !fault.empty() && at.has("category"))
      out_.error(at.place("category"),
                 in_quotes(r.category.substr(0, 80)) + " cannot be a category: " + std::string(fault));
  }
  void default_route() {
    std::optional<size_t> first;
    for (size_t i = 0; i < s_.routes.size(); ++i) {
      const At at = root_.row("route", i);
      if (!s_.routes[i].is_default() || at.has("categories") || at.has("topics")) continue;
      if (first)
        out_.error(at.place("name"), "a second default route (no categories, no topics)",
                   "the first is at line " + std::to_string(root_.row("route", *first).place("name").line));
      else
        first = i;
    }
    const bool takes = s_.agent || !input_addresses(s_).empty();
    if (first || !takes || (root_.has("route") && root_.value("route")->is(Value::Kind::broken))) return;
    const std::string table = s_.agent ? "agent" : s_.inputs.empty() ? "receiver" : "input";
    out_.error(root_.inner(table).place(""), find_table(table)->header() + " needs a default route",
               "add a [[route]] with `name` and `to`, without categories and topics: it takes all events that match no "
               "other route");
  }
  void ties() {
    struct Mask {
      std::string_view text;
      size_t route;
      Place place;
    };
    // By the text before the first '*'; masks without '*' have their own groups.
    std::map<std::string_view, std::vector<Mask>> groups;
    std::map<std::string_view, Mask> exact;
    size_t count = 0;
    for (size_t r = 0; r < s_.routes.size(); ++r)
      for (size_t m = 0; m < s_.routes[r].categories.size(); ++m) {
        const std::string& text = s_.routes[r].categories[m];
        const Mask mask{text, r, root_.row("route", r).item("categories", m)};
        if (++count > kMasksMax)
          return out_.error(mask.place, "more than " + std::to_string(kMasksMax) + " category patterns");
        if (text.find('*') != text.npos) {
          groups[std::string_view(text).substr(0, mask_prefix(text))].push_back(mask);
          continue;
        }
        const auto [it, fresh] = exact.emplace(text, mask);
        if (!fresh && it->second.route != r)
          tie(it->second.text, it->second.place, it->second.route, mask.place, r, text);
      }
    for (const auto& [prefix, masks] : groups)
      for (size_t b = 1; b < masks.size(); ++b)
        for (size_t a = 0; a < b; ++a) {
          if (out_.full()) return;
          if (masks[a].route == masks[b].route) continue;
          if (auto common = mask_overlap(masks[a].text, masks[b].text)) {
            tie(masks[a].text, masks[a].place, masks[a].route, masks[b].place, masks[b].route, *common);
            break;
          }
        }
  }
  void tie(std::string_view mask, Place first, size_t first_route, Place second, size_t second_route,
           const std::string& category) {
    out_.error(
        second,
        "pattern ties with " + in_quotes(mask) + " of route " + in_quotes(s_.routes[first_route].name) + " at line " +
            std::to_string(first.line) + ": category " + in_quotes(category) + " fits both as well",
        "make one of them longer before its *, or give both to route " + in_quotes(s_.routes[second_route].name));
  }
  void unused_upstreams() {
    for (size_t i = 0; i < s_.upstreams.size(); ++i)
      if (const std::string& called = s_.upstreams[i].name; !called.empty() && called != "files" &&
                                                            called != s_.fleet.upstream && !used_.contains(called) &&
                                                            s_.upstreams[i].mqtt.subscriptions.empty())
        out_.warning(root_.row("upstream", i).place("name"), "no route sends to upstream " + in_quotes(called));
  }

  // --- values
  void name(const std::string& text, Place place, std::string_view key) {
    if (!is_name(text))
      out_.error(place, "`" + std::string(key) + "` is " + in_quotes(text.substr(0, 80)) + "; it must be " +
                            std::string(kNameRule));
  }
  void unique(std::map<std::string, Place>& names, const std::string& text, Place place, std::string_view what) {
    const auto [it, fresh] = names.emplace(text, place);
    if (!fresh && !text.empty())
      out_.error(place, "a second " + std::string(what) + " " + in_quotes(text),
                 "the first is at line " + std::to_string(it->second.line));
  }
  void absolute(std::string& path, Place place, std::string_view key) {
    if (path.empty()) {
      if (place.line && root_.table->find(key.substr(0, key.find('.'))) && is_empty_string(key))
        out_.error(place, "`" + std::string(key) + "` is empty");
      return;
    }
    if (path[0] != '/' || path.find('\0') != path.npos || path.size() > kFolderMax)
      out_.error(place, "`" + std::string(key) + "` must be an absolute path");
    else
      path = plain_path(path);
  }
  bool is_empty_string(std::string_view key) {
    const Value* v = root_.inner(key.substr(0, key.find('.'))).value(key.substr(key.find('.') + 1));
    return v && v->is(Value::Kind::string) && v->text.empty();
  }
  /// Returns the directory of the node's state that contains `dir` or is `dir`; empty if there is none.
  std::string part_of_state(const std::string& dir) const {
    for (const char* name : {"store", "spool", "staged", "files", "dead-letters", "tail-copies"})
      if (const std::string own = s_.node.data_dir + "/" + name; paths_overlap(dir, own) && path_within(dir, own))
        return own;
    return "";
  }
  void mask(const std::string& text, Place place, std::string_view key) {
    std::string sample = text;
    std::replace(sample.begin(), sample.end(), '*', 'x');
    if (auto fault = event::category_fault(sample); !fault.empty())
      out_.error(place, "`" + std::string(key) + "`: " + in_quotes(text.substr(0, 80)) +
                            " can match no category: " + std::string(fault));
  }
  std::optional<HostPort> endpoint(const std::string& text, Place place, std::string_view key, bool to_listen) {
    auto parsed = parse_host_port(text, to_listen);
    if (!parsed) {
      out_.error(place, "`" + std::string(key) + "`: " + parsed.error());
      return std::nullopt;
    }
    if (to_listen && parsed->port != 0) bound(*parsed, place);
    return *parsed;
  }
  /// Reports a port that is used twice: a listener on all addresses excludes every other listener on its port.
  void bound(const HostPort& at, Place place) {
    for (const auto& [other, where] : bound_) {
      if (!at.excludes(other)) continue;
      const bool same = at == other;
      out_.error(place,
                 std::string(same ? "a second listener at " : "this cannot listen together with ") +
                     in_quotes(other.host + ":" + std::to_string(other.port)),
                 (same ? "the first is at line " : "which is at line ") + std::to_string(where.line) +
                     (same ? "" : ": one of them is for all addresses, with the port of the other"));
      break;
    }
    bound_.emplace_back(at, place);
  }
  /// Reports addresses other than loopback for a protocol without TLS, unless the operator allows them explicitly.
  void plain_only(bool insecure, const std::vector<std::string>& addresses, Place place, std::string_view key) {
    for (const std::string& text : addresses) {
      const auto parsed = parse_host_port(text, true);
      if (insecure || !parsed || parsed->is_loopback()) continue;
      out_.error(place,
                 "`" + std::string(key) + "`: LSD's protocol would be used at " + in_quotes(text) + " without TLS",
                 "set `insecure_plain = true` here to allow it; the protocol has no TLS");
      return;
    }
  }
  /// Sets the default of `tls`: true if [tls] exists. Reports plain text on addresses other than loopback, unless the
  /// operator allows it explicitly.
  void transport(std::optional<bool>& tls, bool insecure, const std::vector<std::string>& addresses, const At& at,
                 std::string_view key, std::string_view table) {
    const bool asked = tls.value_or(false);
    if (asked && !s_.tls) out_.error(at.place("tls"), "`tls = true` needs a [tls] table with ca, cert and key");
    if (!tls) tls = root_.has("tls");
    if (*tls || insecure) return;
    for (const std::string& text : addresses) {
      const auto parsed = parse_host_port(text, true);
      if (!parsed || parsed->is_loopback()) continue;
      out_.error(at.place(key), std::string(table) + ": " + in_quotes(text) + " would be used without TLS",
                 "add a [tls] table, or set `insecure_plain = true` here to allow it");
      return;
    }
  }

  const At root_;
  Settings& s_;
  const std::string& hostname_;
  Diagnostics& out_;
  std::map<std::string, Place> route_names_;
  std::vector<std::pair<HostPort, Place>> bound_;
  std::set<std::string> used_;
};

}  // namespace

void check_settings(const Value& root, Settings& settings, const std::string& hostname, Diagnostics& out) {
  Check(root, settings, hostname, out).run();
}

}  // namespace ph::settings
