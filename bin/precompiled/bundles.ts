/** The commands that have a precompiled bundle; see docs/design/package-and-services.md. */

/** By the name of their file in entries/. */
export const BUNDLED_COMMANDS: Readonly<Record<string, readonly string[]>> = {
  get: ['get', 'watch'],
  apply: ['apply', 'delete'],
  status: ['status', 'why', 'journal', 'logs'],
  complete: ['__complete'],
}

const OPTIONS_BEFORE_VERB = ['--kubeconfig', '--data-dir', '--namespace', '-n']

/** Undefined if the command line needs the whole program. */
export function findBundle([first = '', ...rest]: readonly string[]): string | undefined {
  if (OPTIONS_BEFORE_VERB.includes(first)) return findBundle(rest.slice(1))
  if (OPTIONS_BEFORE_VERB.some((option) => first.startsWith(`${option}=`))) return findBundle(rest)
  return Object.keys(BUNDLED_COMMANDS).find((name) => BUNDLED_COMMANDS[name]?.includes(first))
}
