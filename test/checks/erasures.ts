/**
 * Only `node-agent/data-copies/erase.ts` erases a workload's directory. Any other agent code that removes a tree or a
 * Docker volume must be listed here, with what it removes and how often it does so.
 */
import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

const ERASER = 'node-agent/data-copies/erase.ts'

/** A path below `node-agent`, the number of its removals, and why they take no data that a user expects to last. */
export type OtherRemovals = Readonly<Record<string, readonly [count: number, subject: string]>>

const OTHER_REMOVALS: OtherRemovals = {
  'backups/staging/scratch.ts': [1, 'the staging tree of a backup'],
  'backups/staging/stage.ts': [1, 'the staging tree of a backup'],
  'images/integrity/containerd.ts': [2, 'damaged image layers'],
  'ingress/proxy.ts': [1, 'the runtime files of the proxy'],
  'network/wireguard/key.ts': [1, "the machine's key"],
  'pods/engine.ts': [1, "a container's anonymous volumes, after pods/files has moved their contents out"],
  'pods/files/handover.ts': [2, 'an emptied anonymous volume, and the layer of a container that has not started'],
  'pods/files/store.ts': [1, 'kept files, which it passes to the eraser'],
  'pods/files/trees.ts': [3, 'the draft of a move, and its source once the copy is durable'],
  'pods/sandbox/pod-cgroup.ts': [1, 'the settings of a slice'],
  'pods/teardown.ts': [1, 'Secret files'],
  'pods/volumes/fill.ts': [3, 'copies of the files of an image'],
  'pods/volumes/image-copy.ts': [1, 'a container that never starts'],
  'pods/volumes/image-volumes.ts': [2, 'copies of the files of an image'],
  'pods/volumes/in-memory.ts': [1, 'an emptyDir in memory'],
  'pods/volumes/index.ts': [2, 'the emptyDir volumes of a pod that is deleted, or has filled the disk with them'],
  'pods/volumes/kept-directories.ts': [1, 'copies of the files of an image'],
  'pods/volumes/pod-directories.ts': [1, 'the emptyDir volumes of a finished pod, as in Kubernetes'],
  'pods/volumes/projected-directory.ts': [3, 'files from ConfigMaps and Secrets'],
  'pods/volumes/types/projected.ts': [1, 'Secret files'],
  'records/store.ts': [1, 'a record'],
  'restore-tests/run.ts': [1, 'the restored copy of a test'],
  'state-copies/index.ts': [1, 'a cache'],
  'units/systemd/slices.ts': [1, 'the settings of slices'],
  'units/systemd/verify.ts': [2, 'copies of unit files'],
  'units/unit-directory.ts': [1, 'drop-ins'],
  'update/download.ts': [2, 'downloads'],
  'update/rauc/index.ts': [2, 'a copy of a keyring'],
  'volume-transfers/copy/rsync.ts': [1, 'the staging tree of a transfer'],
  'volume-transfers/move.ts': [1, 'the staging tree of a transfer'],
  'volume-transfers/staging.ts': [2, 'the staging tree of a transfer'],
}

const REMOVALS = [
  /\b(?:rm|rmSync|rmdir|rmdirSync)\((?:[^()]|\((?:[^()]|\([^()]{0,200}\)){0,200}\)){0,200}?,\s*(?:[A-Za-z_.]+\s*\)|\{[^}]{0,200}(?:recursive|\.\.\.))/g,
  /\bremoveDurable\(|(?<!function )\b(?:removeTree|discardTree)\(/g,
  /['"`](?:\/(?:usr\/)?bin\/)?rm['"` ]|['"]--?delete/g,
  /\bv: (?:true\b|!)|\bpruneVolumes\(|\bgetVolume\([^()]{0,200}\)\s*\.remove\(/g,
]

function countRemovals(text: string): number {
  const counts = REMOVALS.map((pattern) => text.match(pattern)?.length ?? 0)
  return counts.reduce((sum, count) => sum + count)
}

export function erasureRules(sources: readonly Source[], allowed = OTHER_REMOVALS): Outcome {
  const files = sources.filter(({ path }) => path.startsWith('node-agent/') && path.endsWith('.ts') && path !== ERASER)
  const found = new Map(files.map(({ path, text }) => [path.slice('node-agent/'.length), countRemovals(text)]))
  const problems = [...new Set([...found.keys(), ...Object.keys(allowed)])].flatMap((path) => {
    const [count, [expected = 0] = []] = [found.get(path) ?? 0, allowed[path]]
    if (count === expected) return []
    const remedy = `use eraseDirectory for a workload's data, or update the list in test/checks/erasures.ts`
    return `node-agent/${path} has ${count} removals of trees, and ${expected} are listed; ${remedy}`
  })
  return { problems, looked: `${files.length} files` }
}
