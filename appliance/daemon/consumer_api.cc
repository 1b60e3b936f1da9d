#include "daemon/consumer_api.h"

#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>

#include "core/settings/filters.h"
#include "service/consumers/chunks_api.h"
#include "service/consumers/cluster_store.h"
#include "service/consumers/consumers_api.h"
#include "service/consumers/member_disks.h"
#include "service/consumers/read_api.h"
#include "service/consumers/replay_api.h"
#include "service/consumers/search_api.h"
#include "store/chunk/context_place.h"

namespace ph {
namespace {

std::optional<uint32_t> id_of_user(const char* name) {
  passwd entry{};
  passwd* found = nullptr;
  std::array<char, 4096> texts{};
  ::getpwnam_r(name, &entry, texts.data(), texts.size(), &found);
  return found ? std::optional(found->pw_uid) : std::nullopt;
}

std::optional<http::Response> refuse_other_routes(const http::Request& /*request*/, const port::Peer& /*peer*/,
                                                  const http::Route& route) {
  if (route.role == http::Role::consumer) return std::nullopt;
  return http::error_response(403, "FORBIDDEN", "the role of this caller does not permit it");
}

}  // namespace

struct ConsumerApi::Parts {
  Parts(const node::Ports& ports, const node::Assembly& assembly)
      : leases(ports.loop, assembly.storage().committer(), assembly.storage().consumers()),
        disks(ports.loop, ports.store, assembly.storage().committer(), assembly.peers()),
        context{ports.loop,
                jobs,
                ports.any_files(),
                ports.store,
                assembly.storage().consumers(),
                leases,
                assembly.peers(),
                assembly.storage().id(),
                [&assembly]() -> const settings::Files* {
                  const auto& receiver = assembly.settings()->receiver;
                  return receiver && !receiver->dir.empty() ? &*receiver : nullptr;
                },
                [this] { return disks.lost(); },
                chunk::context_directory(assembly.settings()->node.data_dir),
                [&ports](const std::string& path) { return ports.on_share(path); }} {}

  LazyJobs jobs{1024};
  consumers::Leases leases;
  consumers::MemberDisks disks;
  const consumers::Context context;
  consumers::Streams streams{context};
  consumers::LagMeter meter{context};
};

ConsumerApi::ConsumerApi(const node::Ports& ports, const node::Assembly& assembly, http::Router& router)
    : ports_(ports), assembly_(assembly), router_(router), parts_(std::make_unique<Parts>(ports, assembly)) {
  consumers::add_read_route(router, parts_->context, parts_->streams);
  consumers::add_search_routes(router, parts_->context, parts_->streams);
  consumers::add_consumer_routes(router, parts_->context, parts_->meter);
  consumers::add_consumer_backup_routes(router, parts_->context, assembly.storage().committer());
  if (assembly.peers()) consumers::serve_members(parts_->context);
  consumers::add_chunk_routes(router, parts_->context, parts_->streams);
  consumers::add_replay_route(
      router, parts_->context, parts_->streams,
      {assembly.storage().committer(), [this](const consumers::ReplayTarget& to) { return replay_queue(to); }});
}

ConsumerApi::~ConsumerApi() = default;

Result<> ConsumerApi::serve(const settings::Settings& settings) {
  if (server_ || !settings.system || settings.system->consumers.empty()) return {};
  const auto authenticate = [this](const http::Request& request, const port::Peer& peer, const auto& done) {
    done(identify(request, peer));
  };
  const auto still_permitted = [this](const http::Exchange& exchange) {
    return identify(exchange.request(), exchange.peer()).includes(exchange.caller());
  };
  auto made = std::make_unique<http::Server>(
      ports_.loop, router_, authenticate,
      http::ServerOptions{.screen = refuse_other_routes, .still_permitted = still_permitted});
  const std::string path = settings::consumer_socket(settings.node.data_dir);
  PH_TRY(made->listen(ports_.network, {path, 0}));
  if (::chmod(path.c_str(), 0666) != 0) return fail_errno(port::net_errors::failed, path, errno);
  server_ = std::move(made);
  return {};
}

http::Caller ConsumerApi::identify(const http::Request& request, const port::Peer& peer) const {
  const auto& system = assembly_.settings()->system;
  if (!system || !peer.user) return {};
  if (*peer.user != 0 && *peer.user != ::geteuid() && peer.user != id_of_user(settings::kConsumerUser)) return {};
  for (const settings::ConsumerKeys& row : system->consumers)
    if (row.name == request.fields.single(settings::kConsumerField))
      return {.role = http::Role::consumer, .name = "ssh key " + row.name, .consumer = {row.name, row.categories}};
  return {};
}

Result<consumers::ReplayQueue> ConsumerApi::replay_queue(const consumers::ReplayTarget& to) const {
  if (to.target == "files") return fail(consumers::errors::bad_request, "the files of this node have these events");
  const node::EventPlane& events = assembly_.events();
  if (events.changing()) return consumers::ReplayQueue{};
  const std::vector<settings::Route>& routes = events.settings().routes;
  const node::RetryQueue* queue = nullptr;
  size_t route = 0;
  for (size_t i = 0; i < routes.size(); ++i) {
    if (!to.route.empty() && routes[i].name != to.route) continue;
    const node::RetryQueue* const own = events.queues().retry_queue(routes[i].name, to.target);
    if (!own || (queue && !settings::is_better_replay_route(routes, i, route, to.category))) continue;
    queue = own;
    route = i;
  }
  if (!queue)
    return fail(chunk::consumer_errors::not_found,
                (to.route.empty() ? "no route" : "no route " + to.route) + " has the target " + to.target);
  const bool room = queue->source->counters().queued_bytes < consumers::kReplayBacklogMax &&
                    assembly_.storage().data_reserve().room();
  return consumers::ReplayQueue{room ? queue->log.get() : nullptr, events.filters()->gate_of(route)};
}

}  // namespace ph
