/** Warns that a Unit's limits do not reach the container of its `docker run`, which is outside the Unit's cgroup. */
import { isDeepStrictEqual } from 'node:util'
import { Unit } from '../../crds/index.ts'
import { quantityNumber } from '../../crds/kind/quantity.ts'
import { parseValidUnit } from '../../crds/unit/unit-trigger.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'

const MEBIBYTE = 1024 * 1024
const EQUIVALENTS = [
  { limit: 'cpu', option: /^--(?:cpus|cpu-quota)(?:=|$)/, suggest: (cores: number) => `--cpus ${cores}` },
  {
    limit: 'memory',
    option: /^(?:-m|--memory(?:=|$))/,
    suggest: (bytes: number) => `--memory ${Math.ceil(bytes / MEBIBYTE)}m`,
  },
  { limit: 'tasks', option: /^--pids-limit(?:=|$)/, suggest: (tasks: number) => `--pids-limit ${tasks}` },
] as const

const DOCKER_RUN = /\bdocker\s+(?:container\s+)?run\s/
const WORD = /(?:"[^"]*"|'[^']*'|[^\s"'])+/g
/** The options of `docker run` that the next word does not belong to. */
const COMPLETE_OPTION =
  /^(?:-[ditPq]+$|-[^-ditPq].|--(?:detach|init|interactive|no-healthcheck|oom-kill-disable|privileged|publish-all|quiet|read-only|rm|sig-proxy|tty)$|--[^=]+=)/

export const UNIT_LIMIT_WARNINGS: AdmissionPlugin = {
  handles: (kind) => kind.key === Unit.key,
  validate: (object, { previous, warn }) => {
    const missing = listMissingOptions(object as Unit)
    if (missing.length === 0) return
    // Unrelated updates, such as starting the unit, do not repeat the warning.
    if (previous && isDeepStrictEqual(missing, listMissingOptions(previous as Unit))) return
    warn(
      `spec.resources.limits does not apply to the container that ${object.metadata.name} starts; to limit it, use "docker run ${missing.join(' ')}" in ExecStart`,
    )
  },
}

function listMissingOptions({ spec }: Unit): string[] {
  const limits = spec.resources?.limits
  if (limits === undefined) return []
  const commands = parseValidUnit(spec)?.all('Service', 'ExecStart') ?? []
  const runs = commands.flatMap((command) => command.split(DOCKER_RUN).slice(1)).map(listOptions)
  return EQUIVALENTS.flatMap(({ limit, option, suggest }) => {
    const isCovered = runs.every((options) => options.some((word) => option.test(word)))
    return limits[limit] === undefined || isCovered ? [] : suggest(quantityNumber(limits[limit]))
  })
}

/** Stops at the image, because later options belong to the container's command, as in `memcached -m 64`. */
function listOptions(runArguments: string): string[] {
  const options: string[] = []
  let isValue = false
  for (const [word] of runArguments.matchAll(WORD)) {
    if (isValue) isValue = false
    else if (word.startsWith('-')) {
      options.push(word)
      isValue = !COMPLETE_OPTION.test(word)
    } else if (!word.startsWith('$')) break
  }
  return options
}
