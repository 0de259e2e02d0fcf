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
  /** The fixed choices of the first argument, if any. */
  readonly choices: readonly string[]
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
    choices: command.registeredArguments[0]?.argChoices ?? [],
    subcommands: describeProgram(command),
  }
}

/** Adds the subcommands as `GROUP/NAME`. Their flags are their own: the `-f` of `compose logs` takes no file. */
function listScopes(commands: readonly CommandDescription[]): CommandDescription[] {
  const nested = commands.flatMap(({ name, subcommands = [] }) =>
    subcommands.map((each) => ({ ...each, name: `${name}/${each.name}` })),
  )
  return [...commands, ...nested]
}

/** Code for bash and zsh that extends `$scope` by the subcommand among the words. */
function narrowScope(scopes: readonly CommandDescription[], words: string): string {
  const patterns = scopes.map(({ name }) => name).join('|')
  return `for word in "${words}"; do case "$scope/$word" in ${patterns}) scope+="/$word" ;; esac; done`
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
  const valued = scopes.map(({ name, options }) => valueCase(name, options))
  const fixed = commands.flatMap(({ name, choices }) =>
    choices.length > 0 ? [`    ${name}) echo '${choices.join(' ')}' ;;`] : [],
  )
  return `# bash completion for ${program}. Use it now:  source <(${program} completion bash)
_${program}_options() {
  case $1 in
${options.join('\n')}
  esac
}
# path: files fit; any: some value; nothing: the option takes none
_${program}_value_of() {
  case "$1 $2" in
${valued.flat().join('\n')}
  esac
}
_${program}_choices() {
  case $1 in
${fixed.join('\n')}
  esac
}
_${program}() {
  local line="\${COMP_LINE:0:COMP_POINT}" cur previous value cut='' breaks='' mark found=()
  local -a words
  read -ra words <<<"$line"
  [[ $line == *[[:space:]] ]] && words+=('')
  cur="\${words[-1]}"
  previous="\${words[-2]:-}"
  local word scope="\${words[1]}"
  ${narrowScope(scopes, `\${words[@]:2}`)}
  for mark in @ : =; do [[ $COMP_WORDBREAKS == *"$mark"* ]] && breaks+="$mark"; done
  [[ -n $breaks ]] && cut="\${cur%"\${cur##*["$breaks"]}"}"
  if (( \${#words[@]} == 2 )); then
    mapfile -t found < <(compgen -W '${commands.map(({ name }) => name).join(' ')}' -- "$cur")
  elif [[ $cur == -* ]]; then
    mapfile -t found < <(compgen -W "$(_${program}_options "$scope")" -- "$cur")
  else
    value="$(_${program}_value_of "$scope" "$previous")"
    if [[ $value == path ]]; then
      compopt -o filenames 2>/dev/null
      mapfile -t found < <(compgen -f -- "$cur")
    elif [[ -z $value ]]; then
      local choices="$(_${program}_choices "\${words[1]}")"
      if [[ -n $choices ]]; then mapfile -t found < <(compgen -W "$choices" -- "$cur")
      else mapfile -t found < <("\${words[0]}" __complete -- "\${words[@]:1}" 2>/dev/null); fi
    fi
  fi
  COMPREPLY=("\${found[@]#"$cut"}")
  # After KIND/ comes a name, not a new word.
  [[ \${#COMPREPLY[@]} == 1 && \${COMPREPLY[0]} == */ ]] && compopt -o nospace 2>/dev/null
  return 0
}
complete -F _${program} ${program}
`
}

function valueCase(name: string, options: CommandDescription['options']): string[] {
  return options.flatMap(({ names, takesValue, isPath }) => {
    if (!takesValue) return []
    const patterns = names.map((flag) => `'${name} ${flag}'`)
    return [`    ${patterns.join('|')}) echo ${isPath ? 'path' : 'any'} ;;`]
  })
}

export function zshScript(program: string, commands: readonly CommandDescription[]): string {
  const scopes = listScopes(commands)
  const cases = scopes.map(({ name, options, choices }) => {
    const flags = options.flatMap(({ names, description }) => names.map((flag) => described(flag, description)))
    const valued = (isPath: boolean) =>
      options
        .filter((option) => option.takesValue && option.isPath === isPath)
        .flatMap(({ names }) => names)
        .join(' ')
    return `    ${name})
      options=(${flags.join(' ')})
      paths=(${valued(true)}); values=(${valued(false)}); choices=(${choices.join(' ')}) ;;`
  })
  return `#compdef ${program}
# zsh completion for ${program}. Use it now:  source <(${program} completion zsh)
_${program}() {
  local -a commands options paths values choices found
  local current="\${words[CURRENT]}" previous="\${words[CURRENT-1]}"
  commands=(${commands.map(({ name, description }) => described(name, description)).join(' ')})
  if (( CURRENT == 2 )); then
    _describe command commands
    return
  fi
  local word scope="\${words[2]}"
  ${narrowScope(scopes, `\${(@)words[3,CURRENT]}`)}
  case "$scope" in
${cases.join('\n')}
  esac
  if [[ $current == -* ]]; then
    _describe -o option options
  elif (( \${paths[(Ie)$previous]} )); then
    _files
  elif (( ! \${values[(Ie)$previous]} )); then
    if (( $#choices )); then
      compadd -a choices
    else
      found=(\${(f)"$("\${words[1]}" __complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null)"})
      local -a open=(\${(M)found:#*/})
      found=(\${found:#*/})
      (( $#open )) && compadd -S '' -a open
      (( $#found )) && compadd -a found
    fi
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
  const lines = commands.flatMap(({ name, description, options, choices }) => {
    const seen = `-n ${fishQuoted(`__fish_seen_subcommand_from ${name}`)}`
    const words = choices.length > 0 ? choices.join(' ') : `(__${program}_names)`
    return [
      `complete -c ${program} -n __fish_use_subcommand -a ${name} -d ${fishQuoted(description)}`,
      ...options.map(({ names, description: text, takesValue, isPath }) => {
        const flags = names
          .map((flag) => (flag.startsWith('--') ? `-l ${flag.slice(2)}` : `-s ${flag.slice(1)}`))
          .join(' ')
        const value = takesValue ? (isPath ? ' -r -F' : ' -x') : ''
        return `complete -c ${program} ${seen} ${flags}${value} -d ${fishQuoted(text)}`
      }),
      `complete -c ${program} ${seen} -a ${fishQuoted(words)}`,
    ]
  })
  return `# fish completion for ${program}. Use it now:  ${program} completion fish | source
function __${program}_names
  set -l words (commandline -opc) (commandline -ct)
  ${program} __complete -- $words[2..-1] 2>/dev/null
end
complete -c ${program} -f
${lines.join('\n')}
`
}

function fishQuoted(text: string): string {
  return `'${text.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`
}
