#include "node/line_inputs.h"

#include <fmt/core.h>

#include <algorithm>

#include "service/http_input/http_input.h"
#include "service/link/category_shares.h"
#include "service/syslog/syslog_server.h"

namespace ph::node {

struct LineInputs::Running {
  std::shared_ptr<relay::LineGate> gate;
  settings::LineInput settings;  // of the server
  relay::InputMaterial material;
  std::unique_ptr<relay::LineServer> server;
  bool closed = false;

  void close() {
    if (server && !std::exchange(closed, true)) server->close();
  }
};

namespace {

constexpr std::pair<settings::InputProtocol, relay::OpenLineServer> kLineProtocols[] = {
    {settings::InputProtocol::http, relay::open_http_input},
    {settings::InputProtocol::otlp, relay::open_otlp_input},
    {settings::InputProtocol::syslog, relay::open_syslog_input},
};

constexpr ErrorCode kLinesWait{"input.lines_wait"};

bool has_input(const settings::Settings& settings, const std::string& name) {
  return std::ranges::count(settings.inputs, name, &settings::LineInput::name) > 0;
}

relay::InputMaterial material_of(const EventTls& all, const std::string& input) {
  const auto found = all.inputs.find(input);
  return found == all.inputs.end() ? relay::InputMaterial{} : found->second;
}

/// Gives each token and certificate the share of categories that a linked node has. Errors: of the store.
Result<relay::LineWriter::TakeShare> open_category_shares(const relay::InputContext& context) {
  if (!context.files) return relay::LineWriter::TakeShare();
  const auto shares = std::make_shared<relay::CategoryShares>(*context.settings.receiver->peer_categories_max,
                                                              *context.files, context.loop, context.store);
  PH_TRY(shares->load());
  // The record has a commit of its own: the files know the category from now on, even if its request is refused.
  return [shares, &committer = context.committer](const std::string& sender, const std::string& category, bool logged) {
    port::WriteBatch entries;
    const bool taken = shares->take(sender, category, logged, entries);
    if (!entries.empty()) committer.request_alone(std::move(entries), [] {}, commit::Sync::later);
    return taken;
  };
}

/// One [[input]] within one version of the routes.
class TableInput final : public relay::Input {
 public:
  TableInput(const settings::LineInput& table, relay::InputMaterial material,
             std::shared_ptr<LineInputs::Running> running, std::shared_ptr<relay::LineWriter> writer,
             const relay::InputContext& context, const Ports& ports)
      : table_(table),
        material_(std::move(material)),
        running_(std::move(running)),
        writer_(std::move(writer)),
        first_(&table == context.settings.inputs.data()),
        ports_(ports),
        committer_(context.committer) {}
  ~TableInput() override {
    if (running_->gate->writer() == writer_.get()) running_->gate->forget_writer();
  }

  Result<> start() override {
    LineInputs::Running& running = *running_;
    running.gate->begin_with(writer_->category_filters());
    if (!running.server) {
      running.settings = table_;
      running.material = material_;
      running.closed = false;
      running.gate->configure(table_, [&running] {
        if (running.server) running.server->resume();
      });
      const auto* const protocol =
          std::ranges::find_if(kLineProtocols, [this](const auto& row) { return row.first == table_.protocol; });
      auto server = protocol->second({running.settings, running.material, *running.gate, ports_.loop, ports_.network,
                                      ports_.store, committer_, ports_.crypto, ports_.input_lanes});
      if (!server) server.error().detail = fmt::format("input {}: {}", table_.name, server.error().detail);
      PH_ASSIGN(running.server, std::move(server));
    }
    // Not before the next iteration of the loop: if a later input fails to start, these routes are destroyed at once.
    begin_ = ports_.loop.make_timer();
    begin_->start({}, [this] { running_->gate->use(writer_.get()); });
    return {};
  }

  void stop() override {
    if (begin_ && begin_->pending()) running_->gate->use(writer_.get());
    begin_.reset();
    running_->gate->use(nullptr);
  }

  uint64_t events() const override { return first_ ? writer_->totals().durable().events : 0; }
  std::map<std::string, relay::IntakeCounters> direct_counters() const override {
    return first_ ? writer_->totals().direct() : std::map<std::string, relay::IntakeCounters>();
  }
  const settings::LineInput* table() const override { return &table_; }
  std::vector<MetricValue> metrics() const override { return values_of(counted_gate().counters()); }
  void add_conditions(relay::Conditions& to) const override { counted_gate().add_conditions(to); }

 private:
  relay::LineGate& counted_gate() const {
    if (running_->server) running_->server->count();
    return *running_->gate;
  }

  const settings::LineInput& table_;
  const relay::InputMaterial material_;
  const std::shared_ptr<LineInputs::Running> running_;
  const std::shared_ptr<relay::LineWriter> writer_;
  const bool first_;  // it reports the totals of the writer, which all inputs share
  const Ports& ports_;
  commit::Committer& committer_;
  std::unique_ptr<port::Timer> begin_;
};

}  // namespace

Result<> LineInputs::open(const relay::InputContext& context, const EventTls& material, relay::Inputs& to) {
  if (context.settings.inputs.empty()) return {};
  PH_ASSIGN(auto take_share, open_category_shares(context));
  const auto writer = std::make_shared<relay::LineWriter>(context, std::move(take_share));
  PH_TRY(writer->load());
  for (const settings::LineInput& table : context.settings.inputs) {
    std::shared_ptr<Running>& running = running_[table.name];
    if (!running)
      running = std::make_shared<Running>(Running{.gate = std::make_shared<relay::LineGate>(table.name, ports_.loop)});
    to.push_back(
        std::make_unique<TableInput>(table, material_of(material, table.name), running, writer, context, ports_));
  }
  return {};
}

Result<> LineInputs::check(const settings::Settings& next) const {
  for (const auto& [name, running] : running_)
    if (const std::string reason = running->gate->blockage(); !reason.empty() && !has_input(next, name))
      return fail(kLinesWait, fmt::format("input {} has lines in memory that wait ({}); keep it until they are stored",
                                          name, reason));
  return {};
}

void LineInputs::close_removed(const settings::Settings& next) {
  for (const auto& [name, running] : running_)
    if (!has_input(next, name)) running->close();
}

void LineInputs::end_unused(const settings::Settings& settings, const EventTls& material) {
  for (auto it = running_.begin(); it != running_.end();) {
    Running& running = *it->second;
    const auto table = std::ranges::find(settings.inputs, it->first, &settings::LineInput::name);
    const bool removed = table == settings.inputs.end();
    if (removed || running.closed || *table != running.settings ||
        material_of(material, it->first) != running.material) {
      running.close();
      running.server.reset();
    }
    it = removed ? running_.erase(it) : std::next(it);
  }
}

}  // namespace ph::node
