//! The stock and the price of a product.

use schemars::JsonSchema;
use vsr_actor::{
    actor,
    actors::{MigrationRules, prelude::*},
};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Product {
    /// The price of one item.
    pub cents: u32,
    /// All items that were ever delivered.
    pub stocked: u64,
    /// The items that orders have reserved or shipped.
    pub taken: u64,
}

/// New stock, and the price of each item.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct Delivery {
    pub count: u32,
    pub cents: u32,
}

/// Why a product refuses a reservation.
// The first release replied with these texts, and journals still hold them. A variant is stored as its name.
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub enum StockError {
    #[serde(rename = "the count must be at least 1")]
    ZeroCount,
    #[serde(rename = "no such product")]
    NoSuchProduct,
    #[serde(rename = "sold out")]
    SoldOut,
}

// Journals of earlier releases hold these messages and their replies. So two methods are `positional`, and even those
// that never refuse return a `Result`.
#[actor(name = "product", derive(Debug))]
impl Product {
    // The fields have never changed, so a group may skip versions.
    const MIGRATION: MigrationRules = MigrationRules::CHECKED.upgrades_from(0);

    /// Adds delivered items, sets the price of each, and returns the price of all.
    #[message]
    pub fn add(&mut self, count: u32, cents: u32) -> Result<u64, StockError> {
        self.stocked += u64::from(count);
        self.cents = cents;
        Ok(self.price_of(count))
    }

    /// Takes items for an order, and returns their price.
    ///
    /// # Errors
    /// If the count is zero, or the product is unknown or sold out.
    #[transaction(positional)]
    pub fn reserve(&mut self, count: u32) -> Result<u64, StockError> {
        if count == 0 {
            return Err(StockError::ZeroCount);
        }
        // Every key has an actor, so a product exists only from its first delivery on.
        if self.stocked == 0 {
            return Err(StockError::NoSuchProduct);
        }

        self.taken += u64::from(count);
        if self.taken > self.stocked {
            return Err(StockError::SoldOut);
        }
        Ok(self.price_of(count))
    }

    /// Puts reserved items back, and returns their price.
    #[message(positional)]
    pub fn release(&mut self, count: u32) -> Result<u64, StockError> {
        self.taken = self.taken.saturating_sub(count.into());
        Ok(self.price_of(count))
    }

    /// The product of two `u32` always fits.
    fn price_of(&self, count: u32) -> u64 {
        u64::from(count) * u64::from(self.cents)
    }
}
