// ClusterChange: the verbs of ConfigChange for a node whose cluster keys come from the configuration log
// (docs/configuration.md). It sends cluster keys to the API of the running node, and passes node keys to
// ConfigChange. Exit codes are those of ConfigChange.
#pragma once

#include <optional>
#include <string>

#include "host/revisions/config_change.h"

namespace ph::host {

class ClusterChange {
 public:
  /// Returns nullopt if posthouse.toml at `path` has all keys of the node, or if the node does not run.
  static std::optional<ClusterChange> find(const std::string& path, ConfigChange& file);

  /// Returns false for a single node.
  bool shared() const { return shared_; }
  /// Returns true if a change of the cluster keys waits for confirmation.
  bool pending() const { return pending_; }
  HelperAnswer diff(const std::string& text, const FileSet& files);
  /// If node keys or files differ, replaces the file first, and takes it back if the cluster refuses its keys.
  HelperAnswer apply(const std::string& text, const ChangeOptions& options);
  /// Files belong to this node.
  HelperAnswer apply_files(const ChangeOptions& options) { return file_.apply_files(options); }
  HelperAnswer rollback(std::optional<uint64_t> revision, const ChangeOptions& options);
  HelperAnswer confirm();
  HelperAnswer revert(std::optional<uint64_t> revision);
  HelperAnswer history();

 private:
  ClusterChange(std::string socket, ConfigChange& file) : socket_(std::move(socket)), file_(file) {}
  HelperAnswer ask(std::string method, std::string_view path, const boost::json::object& body = {}) const;
  HelperAnswer change(std::string_view path, boost::json::object body, const ChangeOptions& options = {}) const;
  HelperAnswer apply_both(const std::string& text, const ChangeOptions& options);
  static bool keeps_cluster_keys(const boost::json::object& checked);

  std::string socket_;
  ConfigChange& file_;
  bool shared_ = false;
  bool pending_ = false;  // a revision of the log waits for confirmation
};

/// Returns the state of each node for a terminal, from a document of the API. Errors: admin.malformed
Result<std::string> config_nodes_text(std::string_view document);

}  // namespace ph::host
