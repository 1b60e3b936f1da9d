// NodeConfig: joins the two sources of a running node's settings, posthouse.toml and the configuration log
// (docs/configuration.md). Event plane's loop. Construct it before Daemon::run(), and destroy it afterwards.
#pragma once

#include <string>
#include <vector>

#include "core/settings/diagnostic.h"
#include "daemon/daemon.h"
#include "service/admin/config_api.h"

namespace ph {

class NodeConfig final : public config::Target {
 public:
  /// The node was opened with the settings of `file` at the position `start`.
  NodeConfig(Daemon& node, std::string file, const config::Position& start);

  /// Like Daemon::reload(), for a new text of posthouse.toml. An unsafe text is refused, unless it is the one in use.
  Result<> reload_file(std::string file, std::string queue_decisions);
  /// Returns true if the settings in use have errors of safety.
  bool unsafe() const { return !unsafe_.empty(); }

  const std::string& name() const override { return name_; }
  const std::string& file() const override { return file_; }
  bool joins() const override { return node_.assembly().settings()->cluster.discovers(); }
  Result<> check(const Step& step) const override;
  std::vector<config::StrandedQueue> stranded() const override;
  std::vector<config::StrandedQueue> stranded_by(const Step& step) const override;
  void apply(const Step& step, table::Done done) override;
  void store(const config::Position& position, port::Task done) override;

 private:
  struct Checked {
    settings::Settings settings;
    std::string queue_decisions;
    std::vector<settings::Diagnostic> unsafe;
    std::vector<config::StrandedQueue> stranded;  // only by a revert
  };
  Result<Checked> prepare(const Step& step) const;
  bool is_way_back(const config::Overlay& overlay) const;
  Result<> refuse_new(const std::vector<settings::Diagnostic>& unsafe) const;
  void find_unsafe();
  void compare_with_file(bool edited);
  void add_alarms(std::vector<admin::Alarm>& to) const;

  Daemon& node_;
  const std::string name_;
  std::string file_;
  config::Overlay overlay_;                   // in use, or being applied
  std::string conflict_;                      // between the file and the overlay; empty: none
  std::vector<settings::Diagnostic> unsafe_;  // of the settings in use; with a place only if they are in the file
  config::Applier applier_;
  config::Coordinator coordinator_;
  admin::ConfigApi api_;
};

}  // namespace ph
