/** The Machine condition in which the servers report how they reach the agent. Absent while all reach it directly. */

export const REACHABLE = 'Reachable'

/** Its reasons. With any but `direct`, the agent opens a tunnel to each server. */
export const REACHABLE_REASONS = { direct: 'AgentAnswers', tunneled: 'Tunneled', unreachable: 'AgentSilent' } as const
