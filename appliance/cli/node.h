// How verbs of the command line talk to a running node: their common options, requests to its API, and the output of
// the answers.
//
// With --json each verb prints one document, which is an object with "schema": 1, or an error as {code, message}. The
// API keeps field names of other products; the documents have those of the command line: username, address, ...
// A field that a release printed under another name has both names (docs/upgrade.md); text shows it once.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "codec/http/message.h"
#include "io/api_client.h"

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

using ToText = Result<std::string> (*)(std::string_view document);

struct NodeOptions {
  std::string config;  // empty: default_config()
  std::string socket;  // empty: that of the configuration
  bool json = false;
  std::string on_node = {};  // node of the cluster that runs the requests; empty: no selection
};

/// Adds --json, --config and --socket. Requires that `options` outlives the verb.
void add_node_options(CLI::App& verb, NodeOptions& options);
/// Adds --node, for verbs that send all their requests with ask_cluster() or ask_node().
void add_node_choice(CLI::App& verb, NodeOptions& options);

/// Lets all other verbs accept --config and --socket without an effect, so that scripts can pass them to each verb.
/// Call it after all verbs are defined.
void accept_node_options(CLI::App& app);

/// Returns `given`, or else $POSTHOUSE_CONFIG, or else that of the container; empty: the configuration of the service.
std::string chosen_config(const std::string& given);
/// Returns the path of the configuration that verbs use if none is given.
std::string default_config();

/// Sends a request to the socket, for the node of --node. If the response is partial, prints a warning.
Result<http::Response> ask_cluster(const NodeOptions& node, const std::string& socket, http::Request request,
                                   Duration timeout = io::kApiTimeout);
/// Sends a request to the node. If it fails, prints the reason, sets `code` to the exit code and returns nullopt.
std::optional<std::string> ask_node(const NodeOptions& node, http::Request request, int& code,
                                    Duration timeout = io::kApiTimeout);

/// Sends a request whose failure is no error of the verb. Returns nullopt if the node does not respond.
std::optional<http::Response> try_node(const NodeOptions& node, http::Request request);

/// Parameters of a query; those with an empty value are left out.
using Parameters = std::vector<std::pair<std::string_view, std::string>>;
/// Returns the target of a list, with the limit of its first page.
std::string list_target(std::string_view path, const Parameters& parameters, size_t limit);
/// Sends a request and returns the document in the response, or nullopt after an error message.
using Ask = std::function<std::optional<std::string>(http::Request request)>;
/// Reads a list of the API page by page. Returns one document with at most `limit` rows.
std::optional<std::string> read_list(const std::string& target, size_t limit, const Ask& ask);
/// Reads a list from the node, and prints it. Returns the exit code.
int print_list(const NodeOptions& node, const std::string& target, size_t limit, ToText to_text);

/// Returns true if the operator writes `word` after the question; false without a terminal.
bool confirmed(const std::string& question, const std::string& word);

/// Prints the error of a request, and returns the exit code.
int report_failure(const NodeOptions& node, const Error& error);
int report_refusal(const NodeOptions& node, const http::Response& response);

/// Prints a document of the API, with --json as it is, otherwise as text. Returns the exit code.
int print_document(const NodeOptions& node, std::string_view document, ToText to_text);
/// Prints one object of the API: as JSON, or with one field a line. Returns the exit code.
int print_fields(const NodeOptions& node, std::string_view document);
/// Prints a result that is only a text without --json.
int print_done(const NodeOptions& node, std::string_view document, const std::string& text);
/// Prints a document of the API, with the names that its fields have on the command line.
void print_json(std::string_view document);

/// Returns the rule that an invalid topic filter breaks.
std::string_view filter_fault(std::string_view filter);

/// Returns whether standard output is a terminal, which may show colours and control sequences.
bool is_terminal();
/// Prints text. On a terminal, severities at the beginning of lines have a colour.
void print_text(const std::string& text);

}  // namespace ph::cli
