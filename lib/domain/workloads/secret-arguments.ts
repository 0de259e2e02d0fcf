/**
 * Arguments that a Compose project keeps out of the pod's spec. Each is a variable `FLOTILLA_KEY_INDEX` from a Secret, or
 * `FLOTILLA_KEY` for a whole script. The agent also expands them in probes and hooks, and omits them from its messages.
 */
export type CommandKey = 'entrypoint' | 'command' | 'healthcheck' | 'post_start' | 'pre_stop'

const VARIABLE = /^FLOTILLA_(?:ENTRYPOINT|COMMAND|HEALTHCHECK|POST_START|PRE_STOP)(?:_\d+)?$/

export function secretArgumentName(key: CommandKey, index?: number): string {
  const name = `FLOTILLA_${key.toUpperCase()}`
  return index === undefined ? name : `${name}_${index}`
}

export function isSecretArgumentName(name: string): boolean {
  return VARIABLE.test(name)
}

export function mentionsSecretArgument(word: string): boolean {
  return word.split(/\W/).some(isSecretArgumentName)
}
