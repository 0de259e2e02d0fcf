import pino from 'pino'

/** The logger of components that run in the test's process. `TEST_LOG=debug` shows their messages. */
export const log = pino({ level: process.env.TEST_LOG ?? 'silent' })
