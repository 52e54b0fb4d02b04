with changes as (
    select account, sum(change) as change
    from payment, lateral (values (payer, -cents - fee), (payee, cents), (:accounts, fee)) as parts (account, change)
    group by account
)
select to_json(books)
from (
    select count(*) as payments, sum(cents) as cents, sum(fee) as fees, (
        select count(*)
        from account left join changes on changes.account = account.id
        where account.cents = :opening + coalesce(change, 0)
    ) as correct_accounts
    from payment
) books;
