/** The current fixture, because that of 0.5.0 cannot start a Node.js that has private libraries. */
export * from '../../support/lab/host-sandbox.ts'
