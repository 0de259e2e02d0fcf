/** Finds the commands that Flotilla's output tells the user to run. Pure. */

/** A command ends with its line, its quotes, or punctuation. No word can contain the shell's special characters. */
const COMMAND = /(?<![\w/.-])(?:flotilla|kubectl)(?: [\w/@:=.-]{1,200}){1,20}/g
/** Its advice is about the manifest, whether or not the command fails. */
const MANIFEST_WARNING = /^Warning: .*/gm
const PLACEHOLDER = /\b[A-Z]{3,}\b/
/** These are named without their arguments, as in `"flotilla undo" reverts a changed object`. */
const INCOMPLETE = /^flotilla (?:undo|delete|why|logs|apply|controllers|volume backup|machine add)$/
const ENDLESS = / --watch\b/
const DIAGNOSTIC = /^flotilla (?:why|status|logs|journal|history|get|\w+ (?:status|list|members))\b/
const DISCARDS_DATA = /--force|\b(?:delete|volume (?:revert|restore|discard|reset|accept)|etcd remove)\b/

/** In the order of the output, without repetitions, and without those that the user must complete or interrupt. */
export function findRemedies(output: string): string[] {
  const relevant = output.replace(MANIFEST_WARNING, '')
  const commands = (relevant.match(COMMAND) ?? []).map((command) => command.replace(/[.:]$/, ''))
  return [...new Set(commands)].filter(
    (command) => ![PLACEHOLDER, INCOMPLETE, ENDLESS].some((pattern) => pattern.test(command)),
  )
}

export function isDiagnostic(command: string): boolean {
  return DIAGNOSTIC.test(command)
}

/** An operator who wants to keep the data declines such a remedy, except for removing a host that is really lost. */
export function discardsData(command: string, lostHosts: readonly string[]): boolean {
  const removesLostHost = lostHosts.some((host) => command === `flotilla machine remove ${host} --force`)
  return DISCARDS_DATA.test(command) && !removesLostHost
}
