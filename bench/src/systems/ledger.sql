-- The equivalent of apps/ledger-1. Free space in each page lets PostgreSQL update a balance without touching the index.
CREATE TABLE accounts (
    id text PRIMARY KEY,
    owner text NOT NULL,
    balance bigint NOT NULL
) WITH (fillfactor = 90);

-- The ledger's event stream, which consumers read by position.
CREATE TABLE transfers (
    position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    payer text NOT NULL,
    payee text NOT NULL,
    amount bigint NOT NULL
);

CREATE FUNCTION transfer(payer text, payee text, amount bigint, OUT payer_balance bigint, OUT payee_balance bigint)
LANGUAGE plpgsql AS $$
BEGIN
    IF amount <= 0 THEN RAISE 'bad_amount'; END IF;
    IF payer = payee THEN RAISE 'same_account'; END IF;
    -- Locking the rows in key order prevents deadlocks.
    IF payer < payee THEN
        UPDATE accounts SET balance = balance - amount WHERE id = payer RETURNING balance INTO payer_balance;
        UPDATE accounts SET balance = balance + amount WHERE id = payee RETURNING balance INTO payee_balance;
    ELSE
        UPDATE accounts SET balance = balance + amount WHERE id = payee RETURNING balance INTO payee_balance;
        UPDATE accounts SET balance = balance - amount WHERE id = payer RETURNING balance INTO payer_balance;
    END IF;
    IF payer_balance IS NULL OR payee_balance IS NULL THEN RAISE 'unknown_account'; END IF;
    IF payer_balance < 0 THEN RAISE 'insufficient_funds'; END IF;
    INSERT INTO transfers VALUES (DEFAULT, payer, payee, amount);
END
$$;
