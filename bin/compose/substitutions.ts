/**
 * Finds the words of a service's commands that come from variables, by comparing them with the same service as
 * `config --no-interpolate` prints it. A word counts as substituted unless that shows it to be literal. Pure.
 */
import { recordAt, recordsAt } from '../../crds/kind/record.ts'
import type { ComposeService } from './schema.ts'

export function findSubstitutedWords(
  service: ComposeService,
  written: Record<string, unknown> | undefined,
): Set<string> {
  const writtenTest = recordAt(written, 'healthcheck')?.test
  const writtenCheck = Array.isArray(writtenTest) ? writtenTest.slice(1) : [writtenTest]
  const inHooks = (['post_start', 'pre_stop'] as const).flatMap((key) =>
    (service[key] ?? []).flatMap(({ command, working_dir: directory }, index) => {
      const hook = recordsAt(written, key)[index]
      return [...compare(command, hook?.command), ...compare(directory ? [directory] : [], [hook?.working_dir])]
    }),
  )
  return new Set([
    ...compare(service.entrypoint, written?.entrypoint),
    ...compare(service.command, written?.command),
    ...compare(service.healthcheck?.test?.slice(1), writtenCheck),
    ...inHooks,
  ])
}

/** `written` is a list of words, or a line that Compose splits after it has substituted the variables. */
function compare(words: readonly string[] | null | undefined, written: unknown): readonly string[] {
  if (!words || isLiteral(written)) return []
  // If Compose has split a line before substituting, a value with spaces shifts the later words.
  if (Array.isArray(written))
    return words.filter((word, index) => !isLiteral(written[index]) || written[index].replaceAll('$$', '$') !== word)
  const writtenWords = typeof written === 'string' ? written.trim().split(/\s+/) : []
  // A value may contain spaces and quotes, so it can reach into every later word.
  const first = words.findIndex((word, index) => word !== writtenWords[index])
  return first < 0 ? [] : words.slice(first)
}

function isLiteral(written: unknown): boolean {
  return typeof written === 'string' && !/\$[{A-Za-z_]/.test(written.replaceAll('$$', ''))
}
