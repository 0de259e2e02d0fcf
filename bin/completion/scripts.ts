/** Generates bash, zsh and fish completion scripts from the command definitions. */
import type { Command } from 'commander'

export interface OptionDescription {
  /** Such as `--output` and `-o`. */
  readonly names: readonly string[]
  readonly description: string
  readonly takesValue: boolean
  /** The value is a file or directory. */
  readonly isPath: boolean
}
export interface CommandDescription {
  readonly name: string
  readonly description: string
  readonly options: readonly OptionDescription[]
  readonly subcommands?: readonly CommandDescription[]
}

/** Hidden commands and options stay hidden. An alias is described as a command of its own. */
export function describeProgram(program: Command): CommandDescription[] {
  return program
    .createHelp()
    .visibleCommands(program)
    .flatMap((command) => [command.name(), ...command.aliases()].map((name) => describeCommand(command, name)))
}

function describeCommand(command: Command, name: string): CommandDescription {
  const help = command.createHelp()
  return {
    name,
    description: command.description(),
    options: help.visibleOptions(command).map(({ long, short, description, required, flags }) => {
      const names = [long, short].filter((each) => each !== undefined)
      const isPath = /<(file|path|dir)>/.test(flags)
      return { names, description: description ?? '', takesValue: required, isPath }
    }),
    subcommands: describeProgram(command),
  }
}

/** Adds the subcommands as `GROUP/NAME`. Their flags are their own: the `-f` of `compose logs` takes no file. */
function listScopes(commands: readonly CommandDescription[]): CommandDescription[] {
  const nested = commands.flatMap(({ name, subcommands = [] }) =>
    listScopes(subcommands).map((each) => ({ ...each, name: `${name}/${each.name}` })),
  )
  return [...commands, ...nested]
}

/** Code for bash and zsh that sets `$scope` to the command among the words. Options may precede it. */
function findScope(scopes: readonly CommandDescription[], words: string): string {
  const patterns = scopes.map(({ name }) => name).join('|')
  return `local word last='' nested scope=''
  for word in "${words}"; do
    nested="\${scope:+$scope/}$word"
    if [[ -n $scope || $last != -* || $last == *=* ]]; then case "$nested" in ${patterns}) scope="$nested" ;; esac; fi
    last="$word"
  done`
}

/**
 * Does not depend on the bash-completion package. Readline splits names such as `web@1.service`, so the script parses
 * the line itself and strips the part before the last split from its results.
 */
export function bashScript(program: string, commands: readonly CommandDescription[]): string {
  const scopes = listScopes(commands)
  const options = scopes.map(({ name, options }) => {
    const words = options.flatMap(({ names }) => names)
    return `    ${name}) echo '${words.join(' ')}' ;;`
  })
  const paths = scopes.flatMap(({ name, options }) => listPathFlags(options).map((flag) => `'${name} ${flag}'`))
  return `# bash completion for ${program}. Use it now:  source <(${program} completion bash)
_${program}_options() {
  case $1 in
${options.join('\n')}
  esac
}
_${program}_takes_path() {
  case "$1 $2" in
    ' --kubeconfig'|' --data-dir'|${paths.join('|')}) return 0 ;;
  esac
  return 1
}
_${program}() {
  local line="\${COMP_LINE:0:COMP_POINT}" cur previous cut='' breaks='' mark found=()
  local -a words
  read -ra words <<<"$line"
  [[ $line == *[[:space:]] ]] && words+=('')
  cur="\${words[-1]}"
  previous="\${words[-2]:-}"
  ${findScope(scopes, `\${words[@]:1:\${#words[@]}-2}`)}
  for mark in @ : =; do [[ $COMP_WORDBREAKS == *"$mark"* ]] && breaks+="$mark"; done
  [[ -n $breaks ]] && cut="\${cur%"\${cur##*["$breaks"]}"}"
  if [[ -z $scope && ( $previous != -* || $previous == *=* ) ]]; then
    mapfile -t found < <(compgen -W '${commands.map(({ name }) => name).join(' ')}' -- "$cur")
  elif [[ $cur == -* ]]; then
    mapfile -t found < <(compgen -W "$(_${program}_options "$scope")" -- "$cur")
  elif _${program}_takes_path "$scope" "$previous"; then
    compopt -o filenames 2>/dev/null
    mapfile -t found < <(compgen -f -- "$cur")
  else
    mapfile -t found < <("\${words[0]}" __complete -- "\${words[@]:1}" 2>/dev/null)
  fi
  COMPREPLY=("\${found[@]#"$cut"}")
  # After KIND/ comes a name, not a new word.
  [[ \${#COMPREPLY[@]} == 1 && \${COMPREPLY[0]} == */ ]] && compopt -o nospace 2>/dev/null
  return 0
}
complete -F _${program} ${program}
`
}

function listPathFlags(options: readonly OptionDescription[]): string[] {
  return options.filter(({ takesValue, isPath }) => takesValue && isPath).flatMap(({ names }) => names)
}

export function zshScript(program: string, commands: readonly CommandDescription[]): string {
  const scopes = listScopes(commands)
  const cases = scopes.map(({ name, options }) => {
    const flags = options.flatMap(({ names, description }) => names.map((flag) => described(flag, description)))
    return `    ${name})
      options=(${flags.join(' ')})
      paths=(${listPathFlags(options).join(' ')}) ;;`
  })
  return `#compdef ${program}
# zsh completion for ${program}. Use it now:  source <(${program} completion zsh)
_${program}() {
  local -a commands options found paths=(--kubeconfig --data-dir)
  local current="\${words[CURRENT]}" previous="\${words[CURRENT-1]}"
  commands=(${commands.map(({ name, description }) => described(name, description)).join(' ')})
  ${findScope(scopes, `\${(@)words[2,CURRENT-1]}`)}
  if [[ -z $scope && ( $previous != -* || $previous == *=* ) ]]; then
    _describe command commands
    return
  fi
  case "$scope" in
${cases.join('\n')}
  esac
  if [[ $current == -* ]]; then
    _describe -o option options
  elif (( \${paths[(Ie)$previous]} )); then
    _files
  else
    found=(\${(f)"$("\${words[1]}" __complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null)"})
    local -a open=(\${(M)found:#*/})
    found=(\${found:#*/})
    (( $#open )) && compadd -S '' -a open
    (( $#found )) && compadd -a found
  fi
}
if [[ $funcstack[1] == _${program} ]]; then _${program} "$@"; else compdef _${program} ${program}; fi
`
}

/** `word:text` for _describe, quoted. */
function described(word: string, text: string): string {
  return zshQuoted(`${word.replaceAll(':', '\\:')}:${text}`)
}

function zshQuoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`
}

export function fishScript(program: string, commands: readonly CommandDescription[]): string {
  const candidates = `-a '(__${program}_names)'`
  const lines = commands.flatMap(({ name, description, options }) => {
    const seen = `-n ${fishQuoted(`__fish_seen_subcommand_from ${name}`)}`
    return [
      `complete -c ${program} -n __fish_use_subcommand -a ${name} -d ${fishQuoted(description)}`,
      ...options.map(({ names, description: text, takesValue, isPath }) => {
        const flags = names
          .map((flag) => (flag.startsWith('--') ? `-l ${flag.slice(2)}` : `-s ${flag.slice(1)}`))
          .join(' ')
        const value = takesValue ? (isPath ? ' -r -F' : ` -x ${candidates}`) : ''
        return `complete -c ${program} ${seen} ${flags}${value} -d ${fishQuoted(text)}`
      }),
    ]
  })
  return `# fish completion for ${program}. Use it now:  ${program} completion fish | source
function __${program}_names
  set -l words (commandline -opc) (commandline -ct)
  ${program} __complete -- $words[2..-1] 2>/dev/null
end
complete -c ${program} -f
complete -c ${program} -n 'test (count (commandline -opc)) -gt 1' ${candidates}
${lines.join('\n')}
`
}

function fishQuoted(text: string): string {
  return `'${text.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`
}
