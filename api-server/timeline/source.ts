/** The interface through which sources add entries to the timeline. */
import type { TimelineEntry } from '../../lib/domain/timeline/api.ts'

export type Description = Pick<TimelineEntry, 'reason' | 'summary' | 'cause' | 'machine'>

/** Every user who may read `object` sees the entry. Its `group` must be set, unless it is the core group. */
export interface NewEntry extends TimelineEntry {
  /** Unique among the entries of `object`, and the same on every server, such as `reboot BOOT-ID`. */
  readonly id: string
  /** To extend an entry, add it again with a later end. */
  readonly end: string
  /** Defaults to the UID that the object's namespace has when the entry is added. */
  readonly namespaceUid?: string | undefined
  /** Replaces the description for users who may not read the whole fleet. */
  readonly forTenants?: Description | undefined
  /** Replaces the cause for users who may list the namespace's Secrets. It quotes no Secret's values. */
  readonly secretCause?: string | undefined
}

export interface TimelineSink {
  /**
   * Adds the entry, or replaces the one with the same object and ID. An equal entry causes no write, so every server may
   * add what it observes. Never throws: the write happens in the background, and is retried after a store outage.
   */
  add(entry: NewEntry): void
  /** True on one server, except for about 15 s after its loss. For sources that poll. */
  isRecording(): boolean
}
