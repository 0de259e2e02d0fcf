/** The ratcheted rules of a pod's volumes, with kube-apiserver's messages. */
import type { Path, Violation } from '../../kind/kind.ts'
import { type Json, recordAt, recordsAt } from '../../kind/record.ts'
import { optionalOneOf, required, violationIf } from '../shared/violations.ts'
import { checkClaimSpec, checkNfs } from '../storage.ts'
import { checkRelativePath } from './security-rules.ts'

const HOST_PATH_TYPES = [
  '',
  'BlockDevice',
  'CharDevice',
  'Directory',
  'DirectoryOrCreate',
  'File',
  'FileOrCreate',
  'Socket',
]
const FILE_SOURCES = ['configMap', 'secret', 'downwardAPI']
const REQUIRED_FIELDS = Object.entries({
  hostPath: 'path',
  secret: 'secretName',
  configMap: 'name',
  persistentVolumeClaim: 'claimName',
})
const MAX_MODE = 0o777

export function checkVolume(volume: Json, path: Path): Violation[] {
  const checkSources = (owner: Json, at: Path) =>
    FILE_SOURCES.flatMap((source) => checkFiles(recordAt(owner, source), [...at, source]))
  const projected = recordAt(volume, 'projected')
  return [
    ...optionalOneOf([...path, 'hostPath', 'type'], recordAt(volume, 'hostPath')?.type, HOST_PATH_TYPES),
    ...REQUIRED_FIELDS.filter(([source, field]) => source in volume && !recordAt(volume, source)?.[field]).map(
      ([source, field]) => required(...path, source, field),
    ),
    ...checkNfs(recordAt(volume, 'nfs'), [...path, 'nfs']),
    ...checkEphemeral(recordAt(volume, 'ephemeral'), [...path, 'ephemeral', 'volumeClaimTemplate']),
    ...checkSources(volume, path),
    ...checkFiles(projected, [...path, 'projected']),
    ...recordsAt(projected, 'sources').flatMap((source, at) =>
      checkSources(source, [...path, 'projected', 'sources', at]),
    ),
  ]
}

function checkEphemeral(ephemeral: Json | undefined, path: Path): Violation[] {
  if (ephemeral === undefined) return []
  const template = recordAt(ephemeral, 'volumeClaimTemplate')
  return template ? checkClaimSpec(recordAt(template, 'spec') ?? {}, [...path, 'spec']) : [required(...path)]
}

function checkFiles(source: Json | undefined, path: Path): Violation[] {
  if (source === undefined) return []
  return [
    ...checkMode([...path, 'defaultMode'], source.defaultMode),
    ...recordsAt(source, 'items').flatMap((item, at) => [
      ...(item.key === '' ? [required(...path, 'items', at, 'key')] : []),
      ...checkFilePath([...path, 'items', at, 'path'], String(item.path)),
      ...checkMode([...path, 'items', at, 'mode'], item.mode),
    ]),
  ]
}

/** Names that start with two dots are reserved for the atomic update of a volume's files. */
function checkFilePath(path: Path, file: string): Violation[] {
  if (file === '') return [required(...path)]
  const escapes = checkRelativePath(path, file)
  return escapes.length > 0
    ? escapes
    : violationIf(path, file.startsWith('..') ? "must not start with '..'" : undefined)
}

function checkMode(path: Path, mode: unknown): Violation[] {
  const isValid = typeof mode !== 'number' || (mode >= 0 && mode <= MAX_MODE)
  return isValid ? [] : [{ path, message: 'must be a number between 0 and 0777 (octal), both inclusive' }]
}
