/** The Machine condition with which an agent reports the server on its host. It exists only while it is True. */
export const SERVER_DOWN = 'ServerDown'

export interface ServerOutage {
  /** `Failed`: exited with an error. `Crashed`: exited without one. `Removed`: is no longer an etcd member. */
  readonly reason: 'Failed' | 'Crashed' | 'Stopped' | 'Removed'
  /** Includes the remedy. */
  readonly message: string
}
