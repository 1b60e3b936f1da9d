// The manual page and the bash completion, generated from the definition of the command line: a new verb appears in
// both by itself. The installation rules run `posthouse manual` and `posthouse completion bash`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <cstdio>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/help.h"
#include "cli/verbs.h"

namespace ph::cli {
namespace {

std::vector<const CLI::App*> commands(const CLI::App& of) {
  return of.get_subcommands([](const CLI::App* sub) { return !sub->get_group().empty(); });
}

std::vector<const CLI::Option*> options(const CLI::App& of, bool positional) {
  std::vector<const CLI::Option*> out;
  for (const CLI::Option* option : of.get_options())
    if (option->get_positional() == positional && !option->get_group().empty()) out.push_back(option);
  return out;
}

bool takes_value(const CLI::Option& option) {
  return option.get_items_expected_max() > 0;
}

/// Returns the values of an option that has a fixed set of them: CLI11 shows it as "TEXT:{node,client}".
std::vector<std::string> choices(const CLI::Option& option) {
  const std::string type = option.get_type_name();
  const size_t from = type.find('{');
  const size_t to = type.find('}');
  if (from == type.npos || to == type.npos) return {};
  return CLI::detail::split(type.substr(from + 1, to - from - 1), ',');
}

std::vector<std::string> names(const CLI::Option& option) {
  std::vector<std::string> out;
  for (const std::string& name : option.get_snames()) out.push_back("-" + name);
  for (const std::string& name : option.get_lnames()) out.push_back("--" + name);
  return out;
}

std::string usage_of(const CLI::App& command, std::string path) {
  for (const CLI::Option* argument : options(command, true)) {
    const std::string name = argument->get_name(true) + (argument->get_items_expected_max() > 1 ? "..." : "");
    path += argument->get_required() ? " " + name : " [" + name + "]";
  }
  return path;
}

// --- manual page, see man(7)

/// Returns text that troff prints as it is.
std::string troff(std::string_view text) {
  std::string out;
  bool line_begins = true;
  for (const char c : text) {
    if (line_begins && (c == '.' || c == '\'')) out += "\\&";
    line_begins = c == '\n';
    if (c == '\\')
      out += "\\e";
    else if (c == '-')
      out += "\\-";
    else
      out += c;
  }
  return out;
}

/// Returns paragraphs; lines that begin with spaces keep their form.
std::string paragraphs(const std::string& text) {
  std::string out;
  for (const std::string& line : CLI::detail::split(text, '\n'))
    if (line.starts_with("  "))
      out += ".PP\n.nf\n" + troff(line) + "\n.fi\n";
    else if (!line.empty())
      out += ".PP\n" + troff(line) + "\n";
  return out;
}

std::string value_name(const CLI::Option& option) {
  const std::vector<std::string> set = choices(option);
  return set.empty() ? "VALUE" : fmt::format("{}", fmt::join(set, "|"));
}

std::string option_text(const CLI::Option& option) {
  std::string head;
  for (const std::string& name : names(option)) head += (head.empty() ? "\\fB" : ", \\fB") + troff(name) + "\\fR";
  if (option.get_positional())
    head = "\\fI" + troff(option.get_name(true)) + "\\fR";
  else if (takes_value(option))
    head += " \\fI" + troff(value_name(option)) + "\\fR";
  std::string text = option.get_description();
  if (!option.get_default_str().empty()) text += " (default: " + option.get_default_str() + ")";
  return ".TP\n" + head + "\n" + troff(text) + "\n";
}

void add_command(const CLI::App& command, const std::string& path, std::string& out) {
  const std::vector<const CLI::App*> subs = commands(command);
  if (subs.empty()) {
    out += ".SS \"" + troff(usage_of(command, path)) + "\"\n" + troff(command.get_description()) + "\n";
    if (!command.get_aliases().empty())
      out += troff(fmt::format("Other names: {}.", fmt::join(command.get_aliases(), ", "))) + "\n";
    for (const bool positional : {true, false})
      for (const CLI::Option* option : options(command, positional))
        if (option != command.get_help_ptr()) out += option_text(*option);
    out += paragraphs(command.get_footer());
  }
  for (const CLI::App* sub : subs) add_command(*sub, path + " " + sub->get_name(), out);
}

std::string manual(const CLI::App& app) {
  std::string out = ".TH POSTHOUSE 1 \"\" \"posthouse " PH_VERSION "\" \"posthouse\"\n.SH NAME\n";
  const std::string summary = app.get_description();  // "posthouse: ..."
  out += "posthouse \\- " + troff(summary.substr(summary.find(' ') + 1)) + "\n";
  out += ".SH SYNOPSIS\n\\fBposthouse\\fR \\fICOMMAND\\fR [\\fIOPTIONS\\fR]\n.SH COMMANDS\n";
  for (const CLI::App* command : commands(app)) add_command(*command, command->get_name(), out);
  out +=
      ".SH FILES\n"
      ".TP\n/etc/posthouse/posthouse.toml\nConfiguration of the service; `posthouse config reference` prints every "
      "key.\n"
      ".TP\n/etc/posthouse/tls\nKey and certificates of the node.\n"
      ".TP\n/var/lib/posthouse\nState of the node: spools, sessions, positions; below events, the received events.\n"
      ".TP\n/run/posthouse/api.sock, mqtt.sock\nHTTP API and MQTT broker for members of the group posthouse, without a "
      "password.\n"
      ".TP\n/var/spool/posthouse\nSource files of local producers, one directory for each category.\n"
      ".TP\n/usr/share/doc/posthouse/docs\nThe manual: recipes, guarantees, access, cluster, alarms and more.\n"
      ".SH ENVIRONMENT\n"
      ".TP\nPOSTHOUSE_CONFIG\nConfiguration that commands use without --config.\n"
      ".TP\nNO_COLOR\nPrint no colours, also on a terminal.\n"
      ".SH EXIT STATUS\n0 success; 1 failed, or a problem was found; 2 invalid arguments or configuration. Commands "
      "with "
      "further codes list them.\n"
      ".SH SEE ALSO\nsystemctl(1), journalctl(1), mosquitto_pub(1)\n";
  return out;
}

// --- the commands as data, for docs/reference/commands.md

void add_command_rows(const CLI::App& command, const std::string& path, std::string_view group,
                      boost::json::array& to) {
  const std::vector<const CLI::App*> subs = commands(command);
  for (const CLI::App* sub : subs) add_command_rows(*sub, path + " " + sub->get_name(), group, to);
  if (!subs.empty()) return;
  boost::json::array rows;
  for (const bool positional : {true, false})
    for (const CLI::Option* option : options(command, positional))
      if (option != command.get_help_ptr())
        rows.push_back(boost::json::object{
            {"names", boost::json::value_from(positional ? std::vector{option->get_name(true)} : names(*option))},
            {"value", !positional && takes_value(*option) ? value_name(*option) : ""},
            {"default", option->get_default_str()},
            {"description", option->get_description()}});
  to.push_back(boost::json::object{{"group", group},
                                   {"verb", path},
                                   {"usage", usage_of(command, path)},
                                   {"aliases", boost::json::value_from(command.get_aliases())},
                                   {"description", command.get_description()},
                                   {"options", std::move(rows)},
                                   {"notes", command.get_footer()}});
}

std::string commands_json(const CLI::App& app) {
  boost::json::array rows;
  for (const VerbGroup& group : verb_groups(app))
    for (const CLI::App* verb : group.verbs) add_command_rows(*verb, verb->get_name(), group.title, rows);
  return boost::json::serialize(rows) + "\n";
}

// --- completion

/// Returns the cases of a shell's `case` over a path of commands: "" is the program itself, " pki issue" a command.
void add_cases(const CLI::App& command, const std::string& path, std::string& paths, std::string& words,
               std::string& values) {
  std::vector<std::string> subs;
  std::vector<std::string> flags;
  for (const CLI::App* sub : commands(command)) {
    subs.push_back(sub->get_name());
    std::string patterns = fmt::format("'{} {}'", path, sub->get_name());
    for (const std::string& alias : sub->get_aliases()) patterns += fmt::format(" | '{} {}'", path, alias);
    paths += fmt::format("    {}) path+=' {}' ;;\n", patterns, sub->get_name());
  }
  for (const CLI::Option* option : options(command, false)) {
    const std::vector<std::string> all = names(*option);
    flags.insert(flags.end(), all.begin(), all.end());
    if (!takes_value(*option)) continue;
    std::string patterns;
    for (const std::string& name : all) patterns += fmt::format("{}'{} {}'", patterns.empty() ? "" : " | ", path, name);
    values += fmt::format("    {}) values='{}' takes_value=1 ;;\n", patterns, fmt::join(choices(*option), " "));
  }
  words +=
      fmt::format("    '{}') subcommands='{}' options='{}' ;;\n", path, fmt::join(subs, " "), fmt::join(flags, " "));
  for (const CLI::App* sub : commands(command)) add_cases(*sub, path + " " + sub->get_name(), paths, words, values);
}

std::string bash_completion(const CLI::App& app) {
  std::string paths;
  std::string words;
  std::string values;
  add_cases(app, "", paths, words, values);
  return "# Completion of posthouse(1) for bash, written by `posthouse completion bash`.\n"
         "_posthouse() {\n"
         "  local word=${COMP_WORDS[COMP_CWORD]} path='' subcommands='' options='' values='' takes_value='' i\n"
         "  COMPREPLY=()\n"
         "  for ((i = 1; i < COMP_CWORD; i++)); do\n"
         "    case \"$path ${COMP_WORDS[i]}\" in\n" +
         paths +
         "    esac\n"
         "  done\n"
         "  case \"$path ${COMP_WORDS[COMP_CWORD - 1]}\" in\n" +
         values +
         "  esac\n"
         "  case \"$path\" in\n" +
         words +
         "  esac\n"
         "  # Without an answer, bash completes the names of files (complete -o default).\n"
         "  if [ -n \"$takes_value\" ]; then\n"
         "    COMPREPLY=($(compgen -W \"$values\" -- \"$word\"))\n"
         "  elif [[ $word == -* ]]; then\n"
         "    COMPREPLY=($(compgen -W \"$options\" -- \"$word\"))\n"
         "  else\n"
         "    COMPREPLY=($(compgen -W \"$subcommands\" -- \"$word\"))\n"
         "  fi\n"
         "}\n"
         "complete -o default -F _posthouse posthouse\n";
}

}  // namespace

void add_manual_verbs(CLI::App& app, int& code) {
  const auto add = [&](CLI::App& to, const char* name, const char* description, std::string (*text)(const CLI::App&)) {
    CLI::App* verb = to.add_subcommand(name, description);
    verb->callback([&app, &code, text] {
      std::fputs(text(app).c_str(), stdout);
      code = std::fflush(stdout) == 0 ? 0 : 1;
    });
    return verb;
  };
  add(app, "manual", "print the manual page", manual)->group("");
  add(app, "commands", "print all commands as JSON", commands_json)->group("");
  CLI::App* completion = app.add_subcommand("completion", "print the completion for a shell")->group("");
  completion->require_subcommand(1);
  add(*completion, "bash", "for bash", bash_completion);
}

}  // namespace ph::cli
