-- The free space lets an update stay in its page, so that it does not touch the index.
create table account (id int primary key, cents bigint not null check (cents >= 0)) with (fillfactor = 80);
create table payment (id bigint primary key, payer int not null, payee int not null, cents bigint not null, fee bigint not null);

-- One round trip for a payment. The accounts are locked in the order of their ids, so that no payments deadlock.
create function post(new_id bigint, payer int, payee int, amount bigint, fee bigint, fees int) returns void language plpgsql as $$
begin
    insert into payment values (new_id, payer, payee, amount, fee);
    if payer < payee then
        update account set cents = cents - amount - fee where id = payer;
        update account set cents = cents + amount where id = payee;
    else
        update account set cents = cents + amount where id = payee;
        update account set cents = cents - amount - fee where id = payer;
    end if;
    if fee > 0 then
        update account set cents = cents + fee where id = fees;
    end if;
end $$;

insert into account select id, :opening from generate_series(0, :accounts) id;
vacuum analyze;
