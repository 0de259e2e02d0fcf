/**
 * Declares every record that the agent keeps on disk. The store opens no others, and the power-cut tests cover all that
 * are listed here. Earlier releases read these files after a rollback, so paths and modes must not change.
 */

export interface RecordType {
  /** Relative to the data directory. In a directory of records, `*` stands for the record's name. */
  readonly path: string
  /** The log message for a damaged record, which states the consequence. */
  readonly damageMessage: string
  /** An I/O error fails the read, because data could be lost if the record were taken for absent. */
  readonly protectsData?: true
  /** If a write fails, as on a full disk, reads return the new value from memory until a later write succeeds. */
  readonly fallsBackToMemory?: true
  /** Saves the syncs of a cache: a power cut may lose the last write, or may also leave the file damaged. */
  readonly toleratesPowerCut?: 'Outdated' | 'Damaged'
  /** Defaults to 0600. */
  readonly mode?: number
  /** Defaults to 0700. The umask applies. */
  readonly directoryMode?: number
}

const UNREADABLE_OBJECT = 'skipping unreadable cached object'
const UNREADABLE_COUNTER = 'the counter of a data copy is unreadable; it will be written again'

/** The records of `openObjectCache`, by kind. */
export const OBJECT_TYPES = {
  Unit: { path: 'agent/objects/Unit/*.json', damageMessage: UNREADABLE_OBJECT },
  ConfigMap: { path: 'agent/objects/ConfigMap/*.json', damageMessage: UNREADABLE_OBJECT },
  Manifest: { path: 'agent/objects/Manifest/*.json', damageMessage: UNREADABLE_OBJECT },
  Pod: { path: 'agent/objects/Pod/*.json', damageMessage: 'skipping unreadable pod checkpoint' },
  PodIdentity: { path: 'agent/objects/PodIdentity/*.json', damageMessage: "skipping a pod's unreadable identity" },
  ContainerRecord: {
    path: 'agent/objects/ContainerRecord/*.json',
    damageMessage: 'container record is unreadable; rebuilding it from Docker and the Pod status',
  },
  ContainerFiles: {
    path: 'agent/objects/ContainerFiles/*.json',
    damageMessage: "record of a container's files is unreadable",
  },
} as const satisfies Record<string, RecordType>

export const RECORD_TYPES = {
  ...OBJECT_TYPES,
  checkpoint: { path: 'agent/*.json', damageMessage: 'ignoring an unreadable checkpoint' },
  boot: { path: 'agent/boot.json', damageMessage: 'the record of the last boot is unreadable; assuming no crash' },
  updateJournal: {
    path: 'agent/update.json',
    damageMessage: 'cannot read the update journal; assuming no update is in progress',
  },
  offenders: {
    path: 'agent/offenders.json',
    damageMessage: 'the record of offenders is unreadable; starting without it',
    fallsBackToMemory: true,
  },
  startedUnits: {
    path: 'agent/records.json',
    damageMessage: 'the records of units are unreadable; inspecting the installed units again',
    toleratesPowerCut: 'Damaged',
  },
  credential: { path: 'agent/credentials/*.cred', damageMessage: "cannot read the units' stored credentials" },
  discardedLogs: {
    path: 'agent/pod-logs/discarded.json',
    damageMessage: 'the record of discarded logs is unreadable; starting without it',
    toleratesPowerCut: 'Outdated',
  },

  stateCopy: {
    path: 'agent/state-copies/*.json',
    damageMessage: 'skipping an unreadable record of unit state',
    protectsData: true,
  },
  stateSearch: {
    path: 'agent/state-copies/searched',
    damageMessage: 'cannot read whether the search for unit state has finished',
  },
  volume: {
    path: 'agent/volume-records/*',
    damageMessage: 'the record of a volume is unreadable; it will be written again',
    protectsData: true,
    fallsBackToMemory: true,
    directoryMode: 0o777,
  },
  volumeClaim: {
    path: 'agent/volume-claims/*',
    damageMessage: "cannot read the name of a volume's claim",
    protectsData: true,
    mode: 0o644,
    directoryMode: 0o777,
  },
  userPath: {
    path: 'agent/host-path-volumes/*',
    damageMessage: "the record of a volume's path is unreadable; it will be written again",
    protectsData: true,
    directoryMode: 0o777,
  },
  disk: {
    path: 'agent/disks/*.json',
    damageMessage: 'the record of a disk is unreadable; its mount point is still expected',
    protectsData: true,
    directoryMode: 0o777,
  },
  undoPeriod: {
    path: 'agent/undo-periods/*',
    damageMessage: 'the record of an undo period is unreadable; the period begins again',
    protectsData: true,
    fallsBackToMemory: true,
    directoryMode: 0o777,
  },
  copyCounter: { path: 'agent/copy-counters/*', damageMessage: UNREADABLE_COUNTER, protectsData: true },
  /** Relative to the parent of a directory on another disk. */
  adjacentCopyCounter: { path: '.flotilla-counters/*', damageMessage: UNREADABLE_COUNTER, protectsData: true },

  loadedImages: {
    path: 'agent/loaded-images.json',
    damageMessage: 'the record of loaded images is unreadable; keeping all images',
  },
  pulledImages: {
    path: 'agent/pulled-images.json',
    damageMessage: 'the record of pulled images is unreadable; keeping all images',
    toleratesPowerCut: 'Outdated',
  },
  pulls: { path: 'agent/*-pulls.json', damageMessage: 'the record of pulls is unreadable; starting without it' },
  verifiedLayers: {
    path: 'agent/verified-layers.json',
    damageMessage: 'the record of verified layers is unreadable; verifying them again',
  },

  cloudConfig: {
    path: 'cloud-config.json',
    damageMessage: 'the record of the applied cloud-config is unreadable; the next apply replaces it',
  },
  cloudConfigHistory: {
    path: 'cloud-config-history.json',
    damageMessage: 'the history of the cloud-config is unreadable; assuming that earlier actions were done',
  },
  ignition: { path: 'ignition.sha256', damageMessage: 'cannot read which Ignition config was applied' },
} as const satisfies Record<string, RecordType>

export type RecordTypeName = keyof typeof RECORD_TYPES

/** The types that have one file per record. */
export type DirectoryTypeName = {
  [Name in RecordTypeName]: (typeof RECORD_TYPES)[Name]['path'] extends `${string}*${string}` ? Name : never
}[RecordTypeName]
