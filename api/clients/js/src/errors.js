/** A failed request. */
export class HengeError extends Error {
  name = 'HengeError'

  /**
   * @param {Record<string, any>} problem
   * @param {unknown} [cause]
   */
  constructor(problem, cause) {
    super(problem.detail ?? problem.title, cause ? { cause } : {})
    /** The whole problem document. */
    this.problem = problem
    /**
     * One of the node's problem codes, or else "unreachable", "timeout", "bad_certificate", "bad_response" or
     * "aborted".
     * @type {string}
     */
    this.code = problem.code
    /**
     * "unknown" if any attempt of a write may have been stored.
     * @type {'none' | 'unknown'}
     */
    this.outcome = problem.outcome ?? 'none'
    this.retryable = Boolean(problem.retryable)

    // If only fallbacks responded, the key may exist, and another node may reach its replicas.
    if (this.code === 'not_found' && problem.no_replica) {
      this.code = 'no_replica'
      this.retryable = true
    }
  }
}

/** A key has siblings, and the bucket has no merge function. The cause holds the values. */
export class Conflict extends Error {
  name = 'Conflict'
}
