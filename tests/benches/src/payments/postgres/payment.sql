\set id random(1, 9000000000000000000)
\set payer random(0, :accounts - 1)
\set payee (:payer + random(1, :accounts - 1)) % :accounts
select post(:id, :payer, :payee, :cents, :fee, :accounts);
