// The common form of verbs that send a request to the node.
#pragma once

#include <CLI/CLI.hpp>
#include <memory>
#include <string>

#include "cli/cli.h"
#include "cli/node.h"
#include "codec/json/read.h"

namespace ph::cli {

/// Adds a verb with the options of NodeOptions. `code` gets the result of run(*options).
template <class Options>
CLI::App* add_node_verb(CLI::App& group, const std::shared_ptr<Options>& options, int& code, const char* name,
                        const char* help, auto run) {
  CLI::App* verb = group.add_subcommand(name, help);
  add_node_options(*verb, *options);
  verb->callback([options, run, &code] { code = run(*options); });
  return verb;
}

inline void add_name_argument(CLI::App* verb, const char* name, std::string& into, const char* help) {
  verb->add_option(name, into, help)
      ->required()
      ->check(CLI::Validator([](const std::string& text) { return text.empty() ? "the name is empty" : ""; }, ""));
}

/// Sends a request to the node, and prints its answer. Returns the exit code.
inline int print_answer(const NodeOptions& node, http::Request request, ToText to_text,
                        Duration timeout = io::kApiTimeout) {
  int code = kDone;
  const auto answer = ask_node(node, std::move(request), code, timeout);
  return answer ? print_document(node, *answer, to_text) : code;
}

/// Sends a change to the node. Prints the answer with --json, otherwise `done`. Returns the exit code.
inline int print_change(const NodeOptions& node, http::Request request, const std::string& done) {
  int code = kDone;
  const auto answer = ask_node(node, std::move(request), code);
  return answer ? print_done(node, *answer, done) : code;
}

/// Prints the result of a command that may be a repetition. With --json, the member `changed` tells.
inline int print_outcome(const NodeOptions& node, std::string_view document, bool changed, const std::string& text) {
  boost::json::object all = parse_object_or_empty(document);
  all["changed"] = changed;
  return print_done(node, boost::json::serialize(all), text);
}

}  // namespace ph::cli
